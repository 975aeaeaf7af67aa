//! Turns a table of Docker's keys into the methods of a view.

use std::{iter, slice};

use serde_json::Value;

use crate::spec::json::string;

/// The type of a field. A value that is missing or has another type reads as empty.
pub(in crate::spec) trait Field<'j> {
    fn read(json: &'j Value) -> Self;
}

/// The elements of an array.
pub type List<'j, T> = iter::Map<slice::Iter<'j, Value>, fn(&'j Value) -> T>;

impl<'j, T: Field<'j>> Field<'j> for List<'j, T> {
    fn read(json: &'j Value) -> Self {
        let elements = json.as_array().map_or(&[][..], Vec::as_slice);
        elements.iter().map(T::read)
    }
}

macro_rules! scalars {
    ($($type:ty => $read:expr,)*) => {$(
        impl<'j> Field<'j> for $type {
            fn read(json: &'j Value) -> Self {
                $read(json)
            }
        }
    )*};
}

scalars! {
    &'j Value => std::convert::identity,
    &'j str => string,
    Option<&'j str> => Value::as_str,
    Option<u64> => Value::as_u64,
    Option<i64> => Value::as_i64,
    Option<bool> => Value::as_bool,
    u64 => |json: &Value| json.as_u64().unwrap_or(0),
    bool => |json: &Value| *json == true,
}

/// Declares views that wrap a reference to JSON, each with a table as in [`fields`].
macro_rules! views {
    ($($(#[$doc:meta])* $view:ident $table:tt)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct $view<'j>(pub &'j Value);

        impl<'j> Field<'j> for $view<'j> {
            fn read(json: &'j Value) -> Self {
                Self(json)
            }
        }

        fields!($view<'j>, Self, Value, 'j $table);
    )*};
}

/// Gives a type one method for each line `name: Type = Path.To.Key;`. The methods take `$reader` as `self`.
///
/// With `name, set_name: …`, the type also gets a function that sets the key in a `$writer`. A line that ends in
/// `with reader` converts the value with that function.
macro_rules! fields {
    (@reader) => { Field::read };
    (@reader $read:path) => { $read };
    (@setter $writer:tt [] $($key:ident)+) => {};
    (@setter Self [$setter:ident] $($key:ident)+) => {
        pub fn $setter(&mut self, value: impl Into<Value>) {
            self.0$([stringify!($key)])+ = value.into();
        }
    };
    (@setter Value [$setter:ident] $($key:ident)+) => {
        pub fn $setter(json: &mut Value, value: impl Into<Value>) {
            json$([stringify!($key)])+ = value.into();
        }
    };
    ($owner:ty, $reader:ty, $writer:tt, $json:lifetime {$(
        $(#[$doc:meta])*
        $name:ident $(, $setter:ident)?: $type:ty = $($key:ident).+ $(with $read:path)?;
    )*}) => {
        impl<$json> $owner {
            #[cfg(test)]
            pub(crate) const KEYS: &'static [&'static [&'static str]] = &[$(&[$(stringify!($key)),+]),*];

            $(
                $(#[$doc])*
                pub fn $name(self: $reader) -> $type {
                    fields!(@reader $($read)?)(&self.0$([stringify!($key)])+)
                }

                fields!(@setter $writer [$($setter)?] $($key)+);
            )*
        }
    };
}

/// Gives types that have the field `labels` the methods that read one label.
macro_rules! labeled {
    ($reader:ty: $($owner:ty),*) => {$(
        impl<'j> $owner {
            /// The label's value, which is empty if the label is missing.
            pub fn label(self: $reader, key: impl AsRef<str>) -> &'j str {
                self.find_label(key).unwrap_or_default()
            }

            pub fn find_label(self: $reader, key: impl AsRef<str>) -> Option<&'j str> {
                self.labels()[key.as_ref()].as_str()
            }

            pub fn has_label(self: $reader, key: impl AsRef<str>) -> bool {
                self.find_label(key).is_some()
            }
        }
    )*};
}

pub(in crate::spec) use {fields, labeled, views};
