//! The subjects that a consumer or a call is about.

use std::sync::Arc;

use liftbridge_subject_index::SubjectFilter;
use liftbridge_types::Subject;
use serde::{Deserialize, Serialize};

/// A filter that is cheap to clone, and can be sent to another server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub(crate) struct Filter(Arc<SubjectFilter>);

impl std::ops::Deref for Filter {
    type Target = SubjectFilter;

    fn deref(&self) -> &SubjectFilter {
        &self.0
    }
}

impl From<SubjectFilter> for Filter {
    fn from(filter: SubjectFilter) -> Self {
        Self(Arc::new(filter))
    }
}

impl From<Option<Subject>> for Filter {
    fn from(subject: Option<Subject>) -> Self {
        SubjectFilter(Vec::from_iter(subject)).into()
    }
}

impl From<Filter> for Vec<String> {
    fn from(Filter(filter): Filter) -> Self {
        filter.0.iter().map(|subject| subject.as_str().to_owned()).collect()
    }
}

impl TryFrom<Vec<String>> for Filter {
    type Error = liftbridge_types::InvalidSubject;

    fn try_from(texts: Vec<String>) -> Result<Self, Self::Error> {
        Ok(SubjectFilter(texts.iter().map(|text| Subject::new(text)).collect::<Result<_, _>>()?).into())
    }
}
