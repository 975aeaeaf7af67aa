//! An application that keeps its visitors' notes in a volume, and is used over HTTPS from the operator's machine.

use anyhow::Result;
use harness::systemd::{BootedMachine, SHOP_NAME, Site};

use crate::systemd::hosts::show;

/// `GET /?TEXT` stores a note, and `GET /` lists them.
const PROJECT: &str = r#"
mkdir notes && cd notes
cp "$(command -v busybox)" .
cat >index.cgi <<'END'
#!/bin/busybox sh
[ -z "$QUERY_STRING" ] || echo "$QUERY_STRING" >>/data/notes || exit
printf 'Content-Type: text/plain\r\n\r\n'
[ -n "$QUERY_STRING" ] || /bin/busybox cat /data/notes
END
chmod 755 index.cgi
cat >Dockerfile <<END
FROM scratch
COPY busybox /bin/
COPY index.cgi /www/cgi-bin/
STOPSIGNAL SIGKILL
CMD ["/bin/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]
END
cat >compose.yaml <<END
services:
  web: { build: ., ports: ["8080:8080"], volumes: ["data:/data"] }
volumes:
  data:
END
"#;

pub(super) fn deploy(site: &Site, program: &str) -> Result<()> {
    show(
        site,
        &format!("{PROJECT}{program} up --host web={SHOP_NAME} --ca cluster"),
    )
    .map(drop)
}

/// Stores `note`, or returns all notes if it is empty.
pub(super) fn request(site: &Site, server: &BootedMachine, note: &str) -> Result<String> {
    site.run(&format!(
        "curl -sS --fail --max-time 20 --cacert .swarmer/swarmer/dc1/ca.pem \
         --resolve {SHOP_NAME}:443:{} 'https://{SHOP_NAME}/?{note}'",
        server.address()
    ))
}
