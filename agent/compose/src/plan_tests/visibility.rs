use std::collections::BTreeMap;

use serde_json::json;
use swarmer_plan::access::visibility::mask_spec;
use swarmer_plan::spec::Spec;
use swarmer_plan::spec::labels::STACK_LABEL;

use crate::export::compose_file;

#[test]
fn t11_a_compose_file_has_no_values() {
    let mut spec = Spec(json!({
        "Name": "shop_web",
        "Labels": { STACK_LABEL: "shop", "swarmer.host": "shop.example.com", "swarmer.login": "CANARY" },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "web:1",
                "Env": ["COLOR=CANARY"],
                "Command": ["CANARY"],
                "Args": ["--flag", "CANARY"],
                "Labels": { "note": "CANARY" },
                "Healthcheck": { "Test": ["CMD-SHELL", "CANARY"] },
                "Mounts": [{
                    "Type": "volume", "Source": "shop_data", "Target": "/data",
                    "VolumeOptions": { "DriverConfig": { "Options": { "o": "CANARY" } }, "Labels": { "a": "CANARY" } },
                }],
            },
            "LogDriver": { "Name": "splunk", "Options": { "splunk-token": "CANARY" } },
        },
    }));
    mask_spec(&mut spec);
    assert!(!spec.to_string().contains("CANARY"), "{spec}");
    let file = compose_file(&spec, &BTreeMap::new());
    for shown in ["COLOR", "web:1", "shop.example.com", "/data"] {
        assert!(file.contains(shown), "{shown} is missing in {file}");
    }
}
