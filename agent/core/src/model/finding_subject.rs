//! What a finding is about.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The object that has a problem. It is stored and sent as the text with which the finding's sentence begins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub enum FindingSubject {
    Cluster,
    Leader,
    Swarm,
    Job(String),
    Stack(String),
    Volume(String),
    /// The name of a node or a service, or the description of any other object.
    Named(String),
}

impl FindingSubject {
    /// Whether this is the node or the service with this name.
    pub fn is_named(&self, name: &str) -> bool {
        matches!(self, Self::Named(own) if own == name)
    }
}

impl fmt::Display for FindingSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("the cluster"),
            Self::Leader => f.write_str("the leader"),
            Self::Swarm => f.write_str("the Swarm"),
            Self::Job(name) => write!(f, "job {name}"),
            Self::Stack(name) => write!(f, "stack {name}"),
            Self::Volume(name) => write!(f, "volume {name}"),
            Self::Named(name) => f.write_str(name),
        }
    }
}

/// Reads the text that `Display` writes.
impl<T: AsRef<str>> From<T> for FindingSubject {
    fn from(text: T) -> Self {
        let text = text.as_ref();
        match text.split_once(' ') {
            Some(("the", "cluster")) => Self::Cluster,
            Some(("the", "leader")) => Self::Leader,
            Some(("the", "Swarm")) => Self::Swarm,
            Some(("job", name)) => Self::Job(name.to_owned()),
            Some(("stack", name)) => Self::Stack(name.to_owned()),
            Some(("volume", name)) => Self::Volume(name.to_owned()),
            _ => Self::Named(text.to_owned()),
        }
    }
}

impl From<FindingSubject> for String {
    fn from(subject: FindingSubject) -> Self {
        subject.to_string()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::FindingSubject::{self, *};

    #[test]
    fn a_subject_is_stored_as_the_released_text() {
        for (text, subject) in [
            ("the cluster", Cluster),
            ("the leader", Leader),
            ("the Swarm", Swarm),
            ("job shop_report", Job("shop_report".to_owned())),
            ("stack shop", Stack("shop".to_owned())),
            ("volume shop_db", Volume("shop_db".to_owned())),
            ("volume", Named("volume".to_owned())),
            ("the cluster's CA", Named("the cluster's CA".to_owned())),
        ] {
            assert_eq!(json!(subject), text);
            assert_eq!(
                serde_json::from_value::<FindingSubject>(json!(text)).unwrap(),
                subject
            );
        }
    }
}
