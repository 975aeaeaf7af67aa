//! What the service refers to: networks, volumes, configs and secrets.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use swarmer_plan::spec::json::{items, string};
use swarmer_plan::spec::labels::STACK_LABEL;
use swarmer_plan::stacks::stack_changes::name_in_file;

use super::Writer;
use super::values::{Entries, dollars, entries, labels, network};

impl Writer<'_> {
    /// Names what the service refers to in its section, and returns the name there.
    fn refer(
        &mut self,
        section: &'static str,
        full: &str,
        of_stack: bool,
        mut more: Entries,
    ) -> String {
        let own = name_in_file(full, self.stack).filter(|_| of_stack);
        match own {
            _ if !of_stack && more.is_empty() => {
                drop(more.insert("external".to_owned(), json!(true)))
            }
            None => drop(more.insert("name".to_owned(), json!(full))),
            Some(_) => {}
        }
        let name = own.unwrap_or(full).to_owned();
        // Every stack has that network.
        if (section, name.as_str()) != ("networks", "default") || !more.is_empty() {
            let section = self.sections.entry(section).or_default();
            section.insert(name.clone(), dollars(Value::Object(more)));
        }
        name
    }

    pub(super) fn networks(&mut self, attached: &Value, known: &BTreeMap<String, Value>) -> Value {
        let mut all = Entries::new();
        for one in items(attached) {
            let full = string(&one["Target"]);
            let own = known
                .get(full)
                .filter(|network| self.is_of_stack(&network["Labels"]));
            let more = own.map_or_default(network);
            let name = self.refer("networks", full, own.is_some(), more);
            let aliases = items(&one["Aliases"]).filter(|alias| *alias != self.name);
            let more = entries([
                ("aliases", aliases.cloned().collect()),
                ("driver_opts", one["DriverOpts"].clone()),
            ]);
            let more = if more.is_empty() {
                Value::Null
            } else {
                Value::Object(more)
            };
            all.insert(name, more);
        }
        if all.len() == 1 && all.get("default") == Some(&Value::Null) {
            return Value::Null;
        }
        if all.values().all(Value::is_null) {
            all.into_iter().map(|(name, _)| name).collect()
        } else {
            Value::Object(all)
        }
    }

    fn is_of_stack(&self, labels: &Value) -> bool {
        labels[STACK_LABEL] == self.stack
    }

    pub(super) fn mount(&mut self, mount: &Value) -> Value {
        let kind = string(&mount["Type"]);
        let target = string(&mount["Target"]);
        let mut source = string(&mount["Source"]).to_owned();
        let volume = &mount["VolumeOptions"];
        if kind == "volume" && !source.is_empty() {
            let driver = &volume["DriverConfig"];
            let more = entries([
                ("driver", driver["Name"].clone()),
                ("driver_opts", driver["Options"].clone()),
                ("labels", labels(&volume["Labels"])),
            ]);
            let of_stack = self.is_of_stack(&volume["Labels"]);
            source = self.refer("volumes", &source, of_stack, more);
        }
        let options = |entry| Value::Object(entries([entry]));
        let more = entries([
            (
                "bind",
                options(("propagation", mount["BindOptions"]["Propagation"].clone())),
            ),
            (
                "tmpfs",
                options(("size", mount["TmpfsOptions"]["SizeBytes"].clone())),
            ),
            (
                "volume",
                Value::Object(entries([
                    ("nocopy", volume["NoCopy"].clone()),
                    ("subpath", volume["Subpath"].clone()),
                ])),
            ),
        ]);
        let read_only = mount["ReadOnly"] == true;
        let is_short = more.is_empty() && kind != "tmpfs" && !source.contains(':');
        match (is_short, source.is_empty(), read_only) {
            (true, true, false) => return json!(target),
            (true, false, false) => return json!(format!("{source}:{target}")),
            (true, false, true) => return json!(format!("{source}:{target}:ro")),
            _ => {}
        }
        let mut long = entries([
            ("type", json!(kind)),
            ("source", json!(source)),
            ("target", json!(target)),
            ("read_only", json!(read_only)),
        ]);
        long.extend(more);
        Value::Object(long)
    }

    /// Configs or secrets. Docker never shows a secret's content, so the file can't have it.
    pub(super) fn files(
        &mut self,
        section: &'static str,
        references: &Value,
        label: &str,
    ) -> Value {
        let references = items(references).map(|reference| {
            let name = self.refer(section, string(&reference[label]), false, Entries::new());
            let file = &reference["File"];
            let unless = |value: &Value, usual: Value| {
                if *value == usual {
                    Value::Null
                } else {
                    value.clone()
                }
            };
            let mut more = entries([
                ("target", unless(&file["Name"], json!(name))),
                ("uid", unless(&file["UID"], json!("0"))),
                ("gid", unless(&file["GID"], json!("0"))),
                ("mode", unless(&file["Mode"], json!(0o444))),
            ]);
            if more.is_empty() {
                return json!(name);
            }
            more.insert("source".to_owned(), json!(name));
            Value::Object(more)
        });
        references.collect()
    }
}
