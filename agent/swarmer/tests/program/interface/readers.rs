//! Reads what the program says of its own interface.

use serde_json::{Map, Value};

use super::released::{Offers, REQUIRED};

/// Who may call an HTTP path, from the fewest to all.
const CALLERS: [&str; 6] = ["Operator", "Server", "Node", "ThisAgent", "Api", "Anyone"];

/// Lines like `/v1/kv/ GET,PUT,DELETE Api`.
pub(crate) fn http(endpoints: &[String]) -> Offers {
    let mut offers = Offers::default();
    for line in endpoints {
        let [path, methods, caller]: [&str; 3] =
            line.split(' ').collect::<Vec<_>>().try_into().unwrap();
        // These paths are closed only to the containers that a token has deployed.
        let caller = if caller == "BeyondCatalog" {
            "Api"
        } else {
            caller
        };
        let widest = CALLERS.iter().position(|known| *known == caller).unwrap();
        for method in methods.split(',') {
            offers.add(&format!("{method} {path}"), CALLERS[..=widest].to_vec());
        }
    }
    offers
}

/// Metrics with their type and labels, from the page for Prometheus.
pub(crate) fn metrics(role: &str, page: &str, offers: &mut Offers) {
    for line in page.lines() {
        if let Some((name, kind)) = line
            .strip_prefix("# TYPE ")
            .and_then(|line| line.split_once(' '))
        {
            offers.add(&format!("{role} {name}"), [kind]);
        } else if let Some((name, rest)) = line.split_once('{') {
            let (labels, _) = rest.split_once('}').unwrap();
            // These have other values on each node.
            let same = |label: &&str| {
                !["node=", "version="]
                    .iter()
                    .any(|own| label.starts_with(own))
            };
            offers.add(&format!("{role} {name}"), labels.split(',').filter(same));
        }
    }
}

/// The fields of a JSON text, as in `nodes.address`.
pub(crate) fn fields(json: &Value) -> Vec<String> {
    let mut all = Vec::new();
    for (key, below) in object(json) {
        all.push(key.clone());
        all.extend(fields(below).iter().map(|field| format!("{key}.{field}")));
    }
    let items = json.as_array().into_iter().flatten();
    all.extend(items.flat_map(fields));
    all
}

/// The keys of a JSON Schema, with their types, defaults and words.
pub(crate) fn schema(file: &str, schema: &Value) -> Offers {
    let mut offers = Offers::default();
    add_key(file, schema, &mut offers);
    offers
}

fn add_key(name: &str, schema: &Value, offers: &mut Offers) {
    let mut facts = Vec::new();
    let types = &schema["type"];
    let several = types.as_array().into_iter().flatten();
    facts.extend(
        several
            .chain([types])
            .filter_map(Value::as_str)
            .map(str::to_owned),
    );
    let words = schema["enum"].as_array().into_iter().flatten();
    facts.extend(
        words
            .chain(schema.get("const"))
            .map(|word| format!("may be {word}")),
    );
    let default = schema.get("default");
    facts.extend(default.map(|default| format!("by default {default}")));
    offers.add(name, facts);
    for other in schema["oneOf"].as_array().into_iter().flatten() {
        add_key(name, other, offers);
    }
    for (key, below) in object(&schema["properties"]) {
        let name = if name.contains(' ') {
            format!("{name}.{key}")
        } else {
            format!("{name} {key}")
        };
        add_key(&name, below, offers);
        let mut required = schema["required"].as_array().into_iter().flatten();
        if required.any(|required| required == key) {
            offers.add(&name, [REQUIRED]);
        }
    }
    for inner in ["items", "additionalProperties"] {
        if schema[inner].is_object() {
            add_key(&format!("{name}.*"), &schema[inner], offers);
        }
    }
}

/// The operations of an OpenAPI document, with their parameters, bodies and answers.
pub(crate) fn openapi(document: &Value) -> Offers {
    let mut offers = Offers::default();
    for (path, operations) in object(&document["paths"]) {
        for (method, operation) in object(operations) {
            let name = format!("{} {path}", method.to_uppercase());
            let answers =
                object(&operation["responses"]).map(|(code, _)| format!("answers {code}"));
            offers.add(&name, answers);
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                let text = |key: &str| parameter[key].as_str().unwrap();
                let mut facts = vec![format!("in {}", text("in"))];
                facts.push(parameter["schema"]["type"].as_str().unwrap().to_owned());
                if parameter["required"] == true {
                    facts.push(REQUIRED.to_owned());
                }
                offers.add(&format!("{name} {}", text("name")), facts);
            }
            for (kind, content) in object(&operation["requestBody"]["content"]) {
                offers.add(&format!("{name} BODY"), [kind.clone()]);
                for (field, _) in object(&content["example"]) {
                    offers.add(&format!("{name} BODY.{field}"), [""; 0]);
                }
            }
        }
    }
    offers
}

fn object(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flat_map(Map::iter)
}
