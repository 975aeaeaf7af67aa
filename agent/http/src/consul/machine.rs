//! `/v1/agent/host`: this machine's memory, CPUs and disk, limited to what the kernel reports in a few small files
//! (<https://developer.hashicorp.com/consul/api-docs/agent#retrieve-host-information>).

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarmer_runtime::disk::{Space, space};
use swarmer_runtime::task::clock;

use crate::base::{Outcome, Reply, Request};

/// Returns the file's content, or an empty string if the file cannot be read.
fn read(path: &str) -> String {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.trim_end().to_owned()
}

pub async fn host(request: Request) -> Outcome {
    let now = clock::unix_millis();
    let uptime = read("/proc/uptime");
    let uptime = uptime.split('.').next().and_then(|text| text.parse().ok());
    let uptime: u64 = uptime.unwrap_or_default();
    let answer = json!({
        "Memory": memory(&read("/proc/meminfo")),
        "CPU": processors(&read("/proc/cpuinfo")),
        "Host": {
            "hostname": read("/proc/sys/kernel/hostname"),
            "uptime": uptime,
            "bootTime": (now / 1000).saturating_sub(uptime),
            "os": std::env::consts::OS,
            "kernelVersion": read("/proc/sys/kernel/osrelease"),
            "kernelArch": std::env::consts::ARCH,
        },
        "Disk": disk("/"),
        "CollectionTime": now.saturating_mul(1_000_000),
        "Errors": null,
    });
    Ok(Reply::json(request.pretty(), &answer))
}

/// Converts the content of `/proc/meminfo` into the response's `Memory` object, with sizes in bytes.
fn memory(text: &str) -> Value {
    let lines = text.lines().filter_map(|line| line.split_once(':'));
    let sizes: BTreeMap<&str, u64> = lines
        .filter_map(|(key, value)| {
            let kib: u64 = value.split_whitespace().next()?.parse().ok()?;
            Some((key, kib.saturating_mul(1024)))
        })
        .collect();
    let of = |key| sizes.get(key).copied().unwrap_or_default();
    let total = of("MemTotal");
    let available = of("MemAvailable");
    json!({
        "total": total,
        "available": available,
        "used": total.saturating_sub(available),
        "usedPercent": percent(total.saturating_sub(available), total),
        "free": of("MemFree"),
        "buffers": of("Buffers"),
        "cached": of("Cached"),
        "swapTotal": of("SwapTotal"),
        "swapFree": of("SwapFree"),
    })
}

fn processors(text: &str) -> Vec<Value> {
    let one = |text: &str| {
        let of = |key: &str| {
            let lines = text.lines().filter_map(|line| line.split_once(':'));
            let mut values = lines.filter(|(name, _)| name.trim() == key);
            values.next().map_or("", |(_, value)| value.trim())
        };
        json!({
            "cpu": of("processor").parse().unwrap_or(0_u32),
            "vendorId": of("vendor_id"),
            "modelName": of("model name"),
            "mhz": of("cpu MHz").parse().unwrap_or(0.0),
            "cores": 1,
        })
    };
    text.split("\n\n").map(one).collect()
}

fn disk(path: &str) -> Value {
    let Ok(Space { total, free, used }) = space(path) else {
        return Value::Null;
    };
    json!({
        "path": path,
        "total": total,
        "free": free,
        "used": used,
        "usedPercent": percent(used, used.saturating_add(free)),
    })
}

fn percent(part: u64, whole: u64) -> f64 {
    if whole == 0 {
        return 0.0;
    }
    part as f64 * 100.0 / whole as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_in_bytes_and_each_processor_is_an_entry() {
        let memory = memory("MemTotal:  4 kB\nMemFree: 1 kB\nMemAvailable:  3 kB\nHuge: x\n");
        assert_eq!(
            (&memory["total"], &memory["used"]),
            (&json!(4096), &json!(1024))
        );
        assert_eq!(memory["usedPercent"], 25.0);
        let found = processors("processor\t: 0\nmodel name\t: A: b\n\nprocessor\t: 1\n");
        assert_eq!(
            (&found[0]["modelName"], &found[1]["cpu"]),
            (&json!("A: b"), &json!(1))
        );
    }
}
