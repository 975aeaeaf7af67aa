//! The fields of everything that is written or sent. postcard knows them by their places only.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, SocketAddr};

use serde_reflection::{
    ContainerFormat, Format, Named, Registry, Samples, Tracer, TracerConfig, VariantFormat,
};
use swarmer_api::credentials::{FounderBundle, NodeCredentials, Record};
use swarmer_api::join_messages::{JoinCall, JoinReply};
use swarmer_cluster::peers::messages::*;
use swarmer_cluster::raft::format;
use swarmer_cluster::store::{Answer, Question, StoreError};
use swarmer_core::model::*;
use swarmer_core::state::{CatalogRow, Row, State};
use swarmer_plan::membership::bootstrap::BootstrapState;
use swarmer_plan::membership::returning::Readmission;
use swarmer_plan::services::checks::{Probe, Reach};
use swarmer_plan::services::sync::LocalRows;
use swarmer_plan::spec::container::Protocol;
use swarmer_plan::swarm::{
    Intent, LocalRecord, Managers, Nodes, Origin, Progress, RecoveryRecord, Source, Stopping,
    SwarmCopy, SwarmId, SwarmServices, Tokens,
};

use super::path;

/// The newest format that a released version writes. The records of it and of all before it are never
/// written again; the next one's has what is new.
const RELEASED: u32 = 8;

macro_rules! trace {
    ($tracer:ident, $samples:ident, $($type:ty),* $(,)?) => {
        $($tracer.trace_type::<$type>(&$samples).expect(stringify!($type));)*
    };
}

/// The types of postcard's formats; with `json` also those that only JSON files and entries have.
///
/// The tracer sees one variant only of an enum inside another type. So each enum is traced by
/// itself, the innermost first.
fn registry(json: bool) -> Registry {
    let config = TracerConfig::default()
        .default_string_value("a".to_owned())
        .default_borrowed_str_value("a")
        .default_borrowed_bytes_value(&[0; 16]);
    let mut tracer = Tracer::new(config);
    let samples = Samples::new();
    trace!(tracer, samples, IpAddr, SocketAddr, Result<(), String>);
    trace!(
        tracer,
        samples, Role, Resource, MemberStatus, SessionBehavior, CheckStatus, Protocol
    );
    trace!(
        tracer,
        samples,
        LeaseEvent,
        RemovalReason,
        Subject,
        Operator,
        KvOp,
        RowId,
        TxnOp,
        Op,
        TxnResult,
        Refusal,
        Requester,
        Reply,
        Author,
        Change
    );
    trace!(tracer, samples, format::Payload<'static>);
    trace!(tracer, samples, format::Checkpoint);
    trace!(
        tracer,
        samples,
        format::SnapshotHeader,
        CatalogRow,
        Row,
        State,
        Saved
    );
    trace!(
        tracer,
        samples,
        format::Append<'static>,
        format::AppendReply
    );
    trace!(
        tracer,
        samples, Question, Answer, StoreError, LeaseUpdate, LeaseReply, LeaseRequest, Moved
    );
    trace!(
        tracer,
        samples, RaftCall, RaftReply, Call, CallError, CallReply, Open, Followed
    );
    trace!(tracer, samples, Readmission, BootstrapState);
    trace!(tracer, samples, JoinCall, JoinReply);
    trace!(tracer, samples, NodeCredentials, FounderBundle);
    if json {
        trace!(tracer, samples, Reach, Probe, Record, LocalRows);
        trace!(tracer, samples, Origin, LocalRecord, Source, Progress);
        trace!(tracer, samples, Intent, SwarmId, Tokens, Nodes, Managers);
        trace!(
            tracer,
            samples, SwarmServices, RecoveryRecord, Stopping, SwarmCopy
        );
        // Answers that commands and programs of other versions read.
        trace!(
            tracer,
            samples, Severity, ClusterStatus, EventSummary, Impact
        );
    }
    tracer.registry().expect("trace these enums by themselves")
}

fn shown(format: &Format) -> String {
    match format {
        Format::TypeName(name) => name.clone(),
        Format::Option(inner) => format!("{}?", shown(inner)),
        Format::Seq(inner) => format!("[{}]", shown(inner)),
        Format::TupleArray { content, size } => format!("[{}; {size}]", shown(content)),
        Format::Map { key, value } => format!("{{{}: {}}}", shown(key), shown(value)),
        Format::Tuple(parts) => format!(
            "({})",
            parts.iter().map(shown).collect::<Vec<_>>().join(", ")
        ),
        other => format!("{other:?}"),
    }
}

fn fields(fields: &[Named<Format>]) -> String {
    let field = |field: &Named<Format>| format!("{}: {}", field.name, shown(&field.value));
    fields.iter().map(field).collect::<Vec<_>>().join(", ")
}

fn variant(value: &VariantFormat) -> String {
    match value {
        VariantFormat::Unit => String::new(),
        VariantFormat::NewType(inner) => format!(" ({})", shown(inner)),
        VariantFormat::Tuple(parts) => format!(" {}", shown(&Format::Tuple(parts.clone()))),
        VariantFormat::Struct(named) => format!(" {{{}}}", fields(named)),
        VariantFormat::Variable(_) => panic!("an enum was not traced"),
    }
}

/// `TYPE: FIELDS` for each struct, `TYPE NUMBER VARIANT` for each variant of an enum.
fn present() -> Vec<String> {
    let lines = |(name, type_)| match type_ {
        ContainerFormat::Struct(named) => vec![format!("{name}: {}", fields(&named))],
        ContainerFormat::Enum(variants) => {
            let line = |(number, named): (&u32, &Named<VariantFormat>)| {
                format!("{name} {number} {}{}", named.name, variant(&named.value))
            };
            variants.iter().map(line).collect()
        }
        other => panic!("{name} is {other:?}"),
    };
    registry(true).into_iter().flat_map(lines).collect()
}

/// The same lines of the formats up to this one. In the record of format 1 variants are indented below
/// their enum.
fn released() -> Vec<String> {
    let mut lines = Vec::new();
    for format in 1..=RELEASED {
        let text = fs::read_to_string(path(&format!("{format}.fields.txt"))).unwrap();
        let mut type_ = "";
        for line in text.lines() {
            match (line.strip_prefix("  "), line.strip_suffix(": one of")) {
                (Some(variant), _) => lines.push(format!("{type_} {variant}")),
                (None, Some(name)) => type_ = name,
                (None, None) => lines.push(line.to_owned()),
            }
        }
    }
    lines
}

/// The fields of `TYPE: FIELDS`.
fn split(line: &str) -> BTreeSet<&str> {
    let mut depth = 0;
    let (_, fields) = line.split_once(": ").unwrap_or_default();
    let ends = |c: char| {
        depth += i32::from("([{".contains(c)) - i32::from(")]}".contains(c));
        c == ',' && depth == 0
    };
    fields.split(ends).map(str::trim).collect()
}

#[test]
fn released_fields_are_where_they_were() {
    let now = present();
    let in_postcard = registry(false);
    let holds = |old: &String| {
        let (name, _) = old.split_once([':', ' ']).unwrap();
        let is_struct = |line: &String| line.starts_with(&format!("{name}: "));
        let may_grow = is_struct(old) && !in_postcard.contains_key(name);
        let grown = |new: &String| is_struct(new) && split(old).is_subset(&split(new));
        now.contains(old) || (may_grow && now.iter().any(grown))
    };
    let mut gone = released();
    gone.retain(|old| !holds(old));
    assert!(
        gone.is_empty(),
        "released versions write and read {gone:#?}, and here that is gone, renamed or at another \
         place. Data folders and other nodes have it: put it back.\n\
         An enum may get a variant at its end, and a struct that is in JSON only a field with a \
         default. Any other struct is followed by a new one, beside it. What is new is written only \
         once no older member may come back (plan/src/upgrade.rs). A \
         type that has another name in Rust says #[serde(rename = \"…\")]."
    );
}

#[test]
fn fields_that_are_not_released_yet_are_as_recorded() {
    let path = path(&format!("{}.fields.txt", RELEASED + 1));
    let released = released();
    let mut new = present();
    new.retain(|line| !released.contains(line));
    if std::env::var_os("SWARMER_RECORD").is_some() {
        let text: String = new.iter().map(|line| format!("{line}\n")).collect();
        if text.is_empty() {
            drop(fs::remove_file(&path))
        } else {
            fs::write(&path, text).unwrap()
        }
    }
    let recorded = fs::read_to_string(&path).unwrap_or_default();
    let recorded: Vec<&str> = recorded.lines().collect();
    assert!(
        new == recorded,
        "{} says {recorded:#?}, but new are {new:#?}. Until a version with them is released, \
         `make fix` records them.",
        path.display()
    );
}
