//! `/v1/agent/host`: this machine's memory, CPUs and disk, limited to what the kernel reports in a few small files
//! (<https://developer.hashicorp.com/consul/api-docs/agent#retrieve-host-information>).

use procfs::{CpuInfo, Current, Meminfo, Uptime};
use serde_json::{Value, json};
use swarmer_runtime::disk::{Space, space};
use swarmer_runtime::task::clock;

use crate::base::{Outcome, Reply};

/// Returns the file's content, or an empty string if the file cannot be read.
fn read(path: &str) -> String {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    text.trim_end().to_owned()
}

pub async fn host() -> Outcome {
    let now = clock::unix_millis();
    let uptime = Uptime::current().map_or(0, |found| found.uptime_duration().as_secs());
    let answer = json!({
        "Memory": Meminfo::current().ok().as_ref().map(memory),
        "CPU": CpuInfo::current().ok().as_ref().map(processors),
        "Host": {
            "hostname": read("/proc/sys/kernel/hostname"),
            "uptime": uptime,
            "bootTime": (now.as_secs()).saturating_sub(uptime),
            "os": std::env::consts::OS,
            "kernelVersion": read("/proc/sys/kernel/osrelease"),
            "kernelArch": std::env::consts::ARCH,
        },
        "Disk": disk("/"),
        "CollectionTime": now.0.saturating_mul(1_000_000),
        "Errors": null,
    });
    Ok(Reply::json(&answer))
}

/// Returns the response's `Memory` object, with sizes in bytes.
fn memory(sizes: &Meminfo) -> Value {
    let total = sizes.mem_total;
    let available = sizes.mem_available.unwrap_or_default();
    json!({
        "total": total,
        "available": available,
        "used": total.saturating_sub(available),
        "usedPercent": percent(total.saturating_sub(available), total),
        "free": sizes.mem_free,
        "buffers": sizes.buffers,
        "cached": sizes.cached,
        "swapTotal": sizes.swap_total,
        "swapFree": sizes.swap_free,
    })
}

fn processors(info: &CpuInfo) -> Vec<Value> {
    let processor = |index| {
        let of = |key| info.get_field(index, key).unwrap_or_default();
        json!({
            "cpu": of("processor").parse().unwrap_or(0_u32),
            "vendorId": of("vendor_id"),
            "modelName": of("model name"),
            "mhz": of("cpu MHz").parse().unwrap_or(0.0),
            "cores": 1,
        })
    };
    (0..info.num_cores()).map(processor).collect()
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
    use procfs::FromRead;

    use super::*;

    #[test]
    fn sizes_are_in_bytes_and_each_processor_is_an_entry() {
        let memory = memory(&Meminfo::current().unwrap());
        let bytes = |key| memory[key].as_u64().unwrap();
        assert!(bytes("total") > 1 << 27);
        assert_eq!(bytes("used") + bytes("available"), bytes("total"));
        let text = "processor\t: 0\nmodel name\t: A\n\nprocessor\t: 1\n\n";
        let found = processors(&CpuInfo::from_read(text.as_bytes()).unwrap());
        assert_eq!(found.len(), 2);
        assert_eq!(found[0]["modelName"], "A");
        assert_eq!(found[1]["cpu"], 1);
    }
}
