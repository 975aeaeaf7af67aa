//! Declares the types that own one of Docker's objects.

/// Declares types that wrap Docker's JSON, each with a table as in `fields!`. They are stored and sent as that JSON,
/// and dereference to it for the keys that have no method.
macro_rules! objects {
    ($($(#[$doc:meta])* $object:ident $table:tt)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize, ref_cast::RefCast)]
        #[serde(transparent)]
        #[repr(transparent)]
        pub struct $object(pub Value);

        impl $object {
            /// Stands for a missing object. All its fields read as empty.
            pub const MISSING: &'static Self = &Self(Value::Null);

            /// Reads a part of other JSON as this type.
            pub fn from_json(json: &Value) -> &Self {
                ref_cast::RefCast::ref_cast(json)
            }
        }

        impl<'j> Field<'j> for &'j $object {
            fn read(json: &'j Value) -> Self {
                $object::from_json(json)
            }
        }

        impl std::ops::Deref for $object {
            type Target = Value;

            fn deref(&self) -> &Value {
                &self.0
            }
        }

        impl std::ops::DerefMut for $object {
            fn deref_mut(&mut self) -> &mut Value {
                &mut self.0
            }
        }

        impl std::fmt::Display for $object {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                self.0.fmt(formatter)
            }
        }

        impl From<$object> for Value {
            fn from(object: $object) -> Self {
                object.0
            }
        }

        fields!($object, &'j Self, Self, 'j $table);
    )*};
}

pub(in crate::spec) use objects;
