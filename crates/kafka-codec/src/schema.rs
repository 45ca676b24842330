//! The macro that makes messages of fields.

/// Declares structs that are read and written field by field. `name: Type [VERSIONS] = DEFAULT`: other versions do not
/// have the field, and read it as its default. `@TAG name: Type` is a tagged field, and becomes an `Option`.
#[macro_export]
macro_rules! messages {
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
    ($($(#[$about:meta])* $visible:vis struct $name:ident {
        $($(#[$field_about:meta])* $field:ident: $type:ty $([$versions:expr])? $(= $default:expr)?,)*
        $(@$tag:literal $tagged:ident: $tagged_type:ty,)*
    })*) => {$(
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        #[allow(missing_docs, reason = "Kafka's schemas describe the messages")]
        $visible struct $name {
            $($(#[$field_about])* $visible $field: $type,)*
            $($visible $tagged: Option<$tagged_type>,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: $crate::messages!(@default $($default)?),)* $($tagged: None,)* }
            }
        }

        impl $crate::Field for $name {
            fn read(reader: &mut $crate::Reader) -> Result<Self, $crate::DecodeError> {
                let mut message = Self::default();
                $(if true $(&& ($versions).contains(&reader.version()))? {
                    message.$field = $crate::Field::read(reader)?;
                })*
                reader.read_tagged_fields(&mut |_tag, _value| {
                    $(if _tag == $tag {
                        message.$tagged = Some($crate::Field::read(_value)?);
                    })*
                    Ok(())
                })?;
                Ok(message)
            }

            fn write(&self, writer: &mut $crate::Writer) {
                $(if true $(&& ($versions).contains(&writer.version()))? {
                    $crate::Field::write(&self.$field, writer);
                })*
                writer.put_tagged_fields(&[$(self.$tagged.as_ref().map(|value| writer.tagged($tag, value)),)*]);
            }
        }
    )*};
}
