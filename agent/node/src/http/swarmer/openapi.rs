//! `/v1/swarmer/openapi.json`: what the API has beyond Consul's, for programs that make clients.

use std::sync::LazyLock;

use serde_json::{Map, Value, json};
use swarmer_http::base::{Access, Outcome, Reply};
use swarmer_http::endpoint::{Act, Endpoint};

use crate::http::router;

const ABOUT: &str = "Swarmer's own API. It is served beside the Consul API, on the same ports: 8500 (HTTP, on the node) and \
     8501 (TLS). Operator access requires a client certificate (`swarmer login`), a token in the \
     X-Consul-Token header over TLS, or root access to the agent's socket on a node.";

static DOCUMENT: LazyLock<Value> = LazyLock::new(document);

pub(crate) async fn serve() -> Outcome {
    Ok(Reply::json(&*DOCUMENT))
}

fn document() -> Value {
    let mut paths = Map::new();
    let table = router::table();
    for one in table
        .iter()
        .filter(|endpoint| endpoint.path.starts_with("/v1/swarmer/"))
    {
        let mut acts = Map::new();
        for act in &one.acts {
            acts.insert(act.method.to_lowercase(), operation(one, act, one.path));
        }
        paths.insert(one.path.to_owned(), acts.into());
        if !one.list.is_empty() {
            let list = Act {
                method: "GET",
                what: one.list,
                query: &[],
                body: "",
                roles: &[],
                is_cluster_wide: false,
            };
            let list = json!({ "get": operation(one, &list, one.begin()) });
            paths.insert(one.begin().to_owned(), list);
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Swarmer", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT },
        "paths": paths,
        "components": { "securitySchemes": {
            "certificate": { "type": "mutualTLS" },
            "token": { "type": "apiKey", "in": "header", "name": "X-Consul-Token" },
        } },
    })
}

fn operation(endpoint: &Endpoint, act: &Act, path: &str) -> Value {
    let argument = path
        .split_once('{')
        .map(|(_, rest)| rest.trim_end_matches('}'));
    let argument = argument.map(|name| {
        json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } })
    });
    let query = act.query.iter().map(|(name, what)| {
        json!({ "name": name, "in": "query", "description": what, "schema": { "type": "string" } })
    });
    let mut operation = json!({
        "summary": act.what,
        "parameters": argument.into_iter().chain(query).collect::<Vec<_>>(),
        "responses": {
            "200": { "description": "done" },
            "default": { "description": "The request failed. The body has the reason as plain text." },
        },
    });
    if !act.body.is_empty() {
        let example = serde_json::from_str(act.body).unwrap_or(json!(act.body));
        let content = json!({ "application/json": { "example": example } });
        operation["requestBody"] = json!({ "required": true, "content": content });
    }
    if matches!(
        endpoint.access,
        Access::Operator | Access::Server | Access::Node
    ) {
        operation["security"] = json!([{ "certificate": [] }, { "token": [] }]);
    }
    operation
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_endpoint_of_swarmers_own_is_described() {
        let described = document()["paths"].to_string();
        assert!(!described.contains("\"summary\":\"\""), "{described}");
        assert!(
            described.contains("\"/v1/swarmer/images/{name}\""),
            "{described}"
        );
    }

    #[test]
    fn a_service_is_run_with_one_request() {
        let run = &document()["paths"]["/v1/swarmer/swarm/services/{name}"]["post"];
        assert_eq!(run["parameters"][0]["name"], "name");
        assert_eq!(run["parameters"][1]["name"], "image");
        assert_eq!(run["security"][1], json!({ "token": [] }));
    }
}
