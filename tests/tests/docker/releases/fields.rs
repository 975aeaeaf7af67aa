//! Lists the fields of a JSON value for the release records.

use serde_json::Value;

use super::released::Offers;

/// Adds each field with its type, as in `GET /v1/swarmer/entry .Sites[].Service: string`.
pub(super) fn add_fields(path: &str, value: &Value, fields: &mut Offers) {
    let kind = match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(items) => {
            for item in items {
                add_fields(&format!("{path}[]"), item, fields);
            }
            Some("list")
        }
        Value::Object(object) => {
            for (key, field) in object {
                add_fields(&format!("{path}.{key}"), field, fields);
            }
            Some("object")
        }
    };
    fields.add(path.trim_end(), kind);
}
