//! The compiled schemas that are in memory: in the server's answers, or held by a request.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use liftbridge_auth::Owner;
use liftbridge_pool::{Claim, Full, Pool, Purpose};
use liftbridge_schemas::Schema;

/// The server's answers take a quarter of it at most. So only running requests can fill it.
const BYTES_MAX: usize = 256 * 1024 * 1024;

const MEMORY: Purpose = Purpose {
    label: "compiled_schemas",
    refusal: "running requests of this user fill its part of the 256 MiB for compiled schemas: use fewer at a time",
};

/// An id. Each context of an outside registry has its own ones.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ScopedId {
    pub(crate) id: i32,
    pub(crate) context: Option<String>,
}

impl From<i32> for ScopedId {
    fn from(id: i32) -> Self {
        Self { id, context: None }
    }
}

#[derive(Debug)]
pub(crate) struct CompiledSchemas {
    by_id: BTreeMap<ScopedId, Entry>,
    memory: Pool,
}

#[derive(Debug)]
struct Entry {
    schema: Weak<Schema>,
    /// It counts for the user whose request has compiled the schema.
    _memory: Claim,
}

impl Default for CompiledSchemas {
    fn default() -> Self {
        Self { by_id: BTreeMap::new(), memory: Pool::of_bytes(MEMORY, BYTES_MAX) }
    }
}

impl CompiledSchemas {
    pub(crate) fn get(&self, id: &ScopedId) -> Option<Arc<Schema>> {
        self.by_id.get(id)?.schema.upgrade()
    }

    /// For a registry that was replaced. Its ids may stand for other schemas now.
    pub(crate) fn clear(&mut self) {
        self.by_id.clear();
    }

    /// Returns the schema to use. That is another one if two requests have compiled it at the same time.
    pub(crate) fn insert(
        &mut self,
        id: ScopedId,
        schema: &Arc<Schema>,
        owner: Option<&Owner>,
    ) -> Result<Arc<Schema>, Full> {
        if let Some(known) = self.get(&id) {
            return Ok(known);
        }
        self.by_id.retain(|_, entry| entry.schema.strong_count() > 0);
        let memory = self.memory.try_take(owner, schema.memory_bytes()).ok_or_else(|| self.memory.refuse(owner))?;
        self.by_id.insert(id, Entry { schema: Arc::downgrade(schema), _memory: memory });
        Ok(Arc::clone(schema))
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_schemas::Bundle;
    use liftbridge_types::{SchemaDefinition, SchemaType};

    use super::*;

    #[test]
    fn a_user_whose_requests_hold_too_many_schemas_is_refused_until_they_end() {
        let bundle = Bundle::new(SchemaDefinition::new(SchemaType::Avro, r#""int""#));
        let schema = || Arc::new(Schema::compile(&bundle).unwrap());
        let mut compiled = CompiledSchemas {
            memory: Pool::of_bytes(MEMORY, 8 * schema().memory_bytes()),
            ..CompiledSchemas::default()
        };
        let ada = Owner::user("ada");
        let held = Vec::from_iter((1..=8).map_while(|id| compiled.insert(id.into(), &schema(), Some(&ada)).ok()));
        assert_eq!(held.len(), 6);
        assert!(compiled.insert(9.into(), &schema(), Some(&Owner::user("bob"))).is_ok());
        drop(held);
        assert!(compiled.insert(7.into(), &schema(), Some(&ada)).is_ok());
    }
}
