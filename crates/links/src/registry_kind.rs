//! Where a cluster keeps its schemas. Clusters tell each other their setting `schemas.registry` as text.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RegistryKind {
    /// In its stream `__schemas`.
    Own,
    /// In the registry at the address that the setting has.
    Outside,
    /// Nowhere, or in a way of a later release.
    None,
}

impl RegistryKind {
    pub(crate) fn of(setting: &str) -> Self {
        match setting {
            "internal" => Self::Own,
            address if address.contains("://") => Self::Outside,
            _ => Self::None,
        }
    }
}
