//! The endpoints of AWS's services.

use hyper::Uri;

use super::environment::Variables;

pub(super) const EXPECTED: &str = "http://HOST[:PORT] or https://HOST[:PORT]";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    AutoScaling,
    Ec2,
    SecretsManager,
    Ssm,
}

impl Service {
    /// As in host names and signatures.
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::AutoScaling => "autoscaling",
            Self::Ec2 => "ec2",
            Self::SecretsManager => "secretsmanager",
            Self::Ssm => "ssm",
        }
    }

    const fn variable(self) -> &'static str {
        match self {
            Self::AutoScaling => "AWS_ENDPOINT_URL_AUTO_SCALING",
            Self::Ec2 => "AWS_ENDPOINT_URL_EC2",
            Self::SecretsManager => "AWS_ENDPOINT_URL_SECRETS_MANAGER",
            Self::Ssm => "AWS_ENDPOINT_URL_SSM",
        }
    }
}

/// Scheme, host and port, without a trailing slash. `None`: the text has another form.
pub(super) fn read(text: &str) -> Option<String> {
    let uri: Uri = text.parse().ok()?;
    let scheme = uri
        .scheme_str()
        .filter(|s| matches!(*s, "http" | "https"))?;
    let authority = uri.authority().filter(|a| !a.as_str().contains('@'))?;
    let bare = matches!(uri.path(), "" | "/") && uri.query().is_none();
    bare.then(|| format!("{scheme}://{authority}"))
}

/// The endpoint from the environment. The service's own variable goes before the general one. The
/// error is the name of a variable with an invalid value.
pub(super) fn from_environment(
    service: Service,
    variables: &Variables,
) -> Result<Option<String>, &'static str> {
    for name in [service.variable(), "AWS_ENDPOINT_URL"] {
        if let Some(text) = variables.get(name) {
            return read(&text).map(Some).ok_or(name);
        }
    }
    Ok(None)
}

/// Domains of AWS's partitions by the beginning of their regions' names; all others have
/// `amazonaws.com`.
const DOMAINS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-isof-", "csp.hci.ic.gov"),
];

/// The domain of AWS's services in a region.
pub fn domain(region: &str) -> &'static str {
    let own = DOMAINS.iter().find(|(start, _)| region.starts_with(start));
    own.map_or("amazonaws.com", |(_, domain)| domain)
}

pub(super) fn public(service: Service, region: &str) -> String {
    format!("https://{}.{region}.{}", service.name(), domain(region))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_has_no_path_and_no_user() {
        for (text, read_as) in [
            ("http://127.0.0.1:5555", Some("http://127.0.0.1:5555")),
            (
                "https://x.vpce.amazonaws.com/",
                Some("https://x.vpce.amazonaws.com"),
            ),
            ("http://[fd00::1]:80", Some("http://[fd00::1]:80")),
            ("http://x/path", None),
            ("http://x/?a", None),
            ("ftp://x", None),
            ("127.0.0.1:5555", None),
            ("http://user:s3cret@x", None),
            ("", None),
        ] {
            assert_eq!(read(text).as_deref(), read_as, "{text}");
        }
    }

    #[test]
    fn each_service_has_its_own_endpoint() {
        let variables = Variables::these(&[
            ("AWS_ENDPOINT_URL", "http://all:1"),
            ("AWS_ENDPOINT_URL_SSM", "http://one:2"),
            ("AWS_ENDPOINT_URL_AUTO_SCALING", "nonsense"),
        ]);
        let of = |service| from_environment(service, &variables);
        assert_eq!(of(Service::Ec2), Ok(Some("http://all:1".to_owned())));
        assert_eq!(of(Service::Ssm), Ok(Some("http://one:2".to_owned())));
        assert_eq!(
            of(Service::AutoScaling),
            Err("AWS_ENDPOINT_URL_AUTO_SCALING")
        );
        let none = Variables::these(&[]);
        assert_eq!(from_environment(Service::Ec2, &none), Ok(None));
        let at = |region| public(Service::Ec2, region);
        assert_eq!(at("eu-west-1"), "https://ec2.eu-west-1.amazonaws.com");
        assert_eq!(at("cn-north-1"), "https://ec2.cn-north-1.amazonaws.com.cn");
        assert_eq!(
            at("us-gov-west-1"),
            "https://ec2.us-gov-west-1.amazonaws.com"
        );
        let sovereign = "https://ec2.eusc-de-east-1.amazonaws.eu";
        assert_eq!(at("eusc-de-east-1"), sovereign);
    }
}
