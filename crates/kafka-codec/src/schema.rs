//! The macro that makes messages of fields.

/// Declares structs that are read and written field by field. `name: Type [VERSIONS] = DEFAULT`: other versions do not
/// have the field, and read it as its default.
#[macro_export]
macro_rules! messages {
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
    ($($(#[$about:meta])* $visible:vis struct $name:ident {
        $($(#[$field_about:meta])* $field:ident: $type:ty $([$versions:expr])? $(= $default:expr)?,)*
    })*) => {$(
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "Kafka's schemas describe the messages")]
        $visible struct $name {
            $($(#[$field_about])* $visible $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $crate::messages!(@default $($default)?),)* }
            }
        }

        impl $crate::Field for $name {
            fn read(reader: &mut $crate::Reader) -> Result<Self, $crate::DecodeError> {
                let mut message = Self::default();
                $(if true $(&& ($versions).contains(&reader.version()))? {
                    message.$field = $crate::Field::read(reader)?;
                })*
                reader.skip_tagged_fields().map(|()| message)
            }

            fn write(&self, writer: &mut $crate::Writer) {
                $(if true $(&& ($versions).contains(&writer.version()))? {
                    $crate::Field::write(&self.$field, writer);
                })*
                writer.put_no_tagged_fields();
            }
        }
    )*};
}
