//! The `swarmer.yaml` that a restore writes on a machine that has none.

use serde_json::json;
use swarmer_core::model::Ports;
use swarmer_core::state::ClusterInfo;

pub struct NewConfiguration<'a> {
    pub cluster: &'a ClusterInfo,
    /// `None`: the node is named after its host.
    pub name: Option<&'a str>,
    pub admin_network: &'a str,
    /// Whether to enable the members-only firewall.
    pub firewall: bool,
    pub token: &'a str,
    /// The ports of a former server. Image names and operators' logins contain them.
    pub ports: Option<Ports>,
}

impl NewConfiguration<'_> {
    /// Returns the file's text. Values are quoted as JSON, which is valid YAML.
    pub fn text(&self) -> String {
        let mut lines = vec![
            "# Written by `swarmer restore`.".to_owned(),
            format!("stack: {}", json!(self.cluster.stack)),
            format!("dc: {}", json!(self.cluster.dc)),
            "role: server".to_owned(),
            format!("expect: {}", self.cluster.expect),
            format!("admin_network: {}", json!(self.admin_network)),
            format!("token: {}", json!(self.token)),
        ];
        lines.extend(self.name.map(|name| format!("name: {}", json!(name))));
        if self.firewall {
            lines.push("firewall: { enabled: true }".to_owned());
        }
        if let Some(ports) = self.ports {
            let listen = [
                ("rpc", ports.rpc),
                ("http", ports.http),
                ("https", ports.https),
                ("registry", ports.registry),
                ("docker", ports.docker),
            ];
            let used = listen.iter().filter(|(_, port)| *port != 0);
            let used: Vec<String> = used.map(|(key, port)| format!("{key}: {port}")).collect();
            lines.push(format!("listen: {{ {} }}", used.join(", ")));
            lines.push(format!("dns: {{ port: {} }}", ports.dns));
            lines.extend((ports.docker == 0).then(|| "docker: { enabled: false }".to_owned()));
        }
        lines.join("\n") + "\n"
    }
}
