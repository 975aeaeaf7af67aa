//! What the catalog lists.

use anyhow::{Result, ensure};
use serde_json::json as object;

use super::api::{cluster, column, get, json, put};

#[test]
fn catalog_and_health_list_the_same_instances_in_the_same_order() -> Result<()> {
    for (node, id, tag, status) in [
        ("w1", "c", "Blue", "critical"),
        ("w1", "a", "blue", "warning"),
        ("s1", "b", "green", "passing"),
        ("s1", "d", "BLUE", "passing"),
    ] {
        let body = object!({
            "ID": format!("row15-{id}"), "Name": "row15", "Tags": [tag, "all"],
            "Check": {"TTL": "1h", "Status": status},
        });
        let node = cluster().node(node);
        node.http_put("/v1/agent/service/register", body.to_string())?
            .ok()?;
    }
    let ids = |query: &str| {
        let health = json(&format!("/v1/health/service/row15{query}"))?;
        Ok::<_, anyhow::Error>(column(&health, "/Service/ID"))
    };
    let catalog = json("/v1/catalog/service/row15")?;
    let expected = ["row15-b", "row15-d", "row15-a", "row15-c"];
    ensure!(column(&catalog, "/ServiceID") == expected, "{catalog}");
    ensure!(ids("")? == expected, "{:?}", ids("")?);
    ensure!(ids("?tag=blue&tag=ALL")? == ["row15-d", "row15-a", "row15-c"]);
    ensure!(ids("?tag=blue&tag=green")?.is_empty());
    for passing in ["?passing", "?passing=1", "?passing=true"] {
        ensure!(ids(passing)? == ["row15-b", "row15-d"], "{passing}");
    }
    let mut nodes = column(&json("/v1/catalog/nodes")?, "/ID");
    let all = nodes.len();
    ensure!(nodes.iter().all(|id| id.len() == 36), "{nodes:?}");
    nodes.sort();
    nodes.dedup();
    ensure!(nodes.len() == all, "two nodes have the same ID");
    Ok(())
}

#[test]
fn what_is_missing_is_null_or_an_empty_list() -> Result<()> {
    get("/v1/catalog/node/row16-none", 200, "null")?;
    get("/v1/catalog/service/row16-none", 200, "[]")?;
    get("/v1/health/service/row16-none", 200, "[]")?;
    for (id, tags) in [("1", object!(["b", "a"])), ("2", object!(["c", "a"]))] {
        let body = object!({"ID": format!("row16-{id}"), "Name": "row16", "Tags": tags});
        put("/v1/agent/service/register", &body.to_string(), 200, "")?;
    }
    put(
        "/v1/agent/service/register",
        r#"{"Name": "row16-bare"}"#,
        200,
        "",
    )?;
    let services = json("/v1/catalog/services")?;
    let mut tags = column(&services["row16"], "");
    tags.sort();
    ensure!(tags == ["a", "b", "c"], "{services}");
    ensure!(services["row16-bare"] == object!([]), "{services}");
    let bare = &json("/v1/catalog/service/row16-bare")?[0];
    ensure!(bare["ServiceTags"] == object!([]), "{bare}");
    Ok(())
}
