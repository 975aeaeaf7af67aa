//! Reads YAML into a tree of numbered nodes, within limits, and writes it. The only module that uses
//! `serde_yaml`.
//!
//! serde does not report the position of a value, but its errors have one. Each node therefore gets a number. To find a
//! node's line, the text is parsed again, and an error is raised at the node with that number. [`lines`] finds
//! the lines of most strings in one pass.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::de::{DeserializeSeed, Error as _, MapAccess, SeqAccess, VariantAccess as _, Visitor};
use serde::{Deserializer, Serialize};

use super::error::{Place, Problem};
use super::yaml_errors as syntax;

/// The most that a file may contain once its aliases are expanded. Nested aliases can expand to billions of nodes.
#[derive(Clone, Copy)]
pub struct Limits {
    pub nodes: u32,
    pub too_many_nodes: &'static str,
    /// The total length of all strings.
    pub text: usize,
    pub too_much_text: &'static str,
}

impl Limits {
    /// For Compose and stack files, in which many services can share large parts.
    pub const COMPOSE: Self = Self {
        nodes: 500_000,
        too_many_nodes: "more than 500,000 keys and values once its aliases, `extends` and env files are expanded",
        text: 32 * 1024 * 1024,
        too_much_text: "more than 32 MiB once its aliases, `extends`, env files and variables are expanded",
    };
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            nodes: 10_000,
            too_many_nodes: "more than 10,000 keys and values, including those that aliases repeat",
            text: 1024 * 1024,
            too_much_text: "more than 1 MiB once its aliases are expanded",
        }
    }
}

const MAX_DEPTH: u32 = 16;
const TOO_DEEP: &str = "nested deeper than 16 levels";
/// The maximum number of brackets that are open at once. It exceeds `MAX_DEPTH`, because brackets in quotes and
/// comments are counted too.
const MAX_OPEN: usize = 1_000;
/// The maximum size of the file.
pub const MAX_BYTES: usize = 256 * 1024;

/// One value, or a key.
#[derive(Clone, Debug, PartialEq)]
pub struct Node {
    pub number: u32,
    pub value: Value,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Null,
    Bool(bool),
    Whole(i128),
    Real(f64),
    Text(String),
    List(Vec<Node>),
    /// In the file's order; a key may occur twice.
    Map(Vec<(Node, Node)>),
}

impl Value {
    pub fn is(&self, wanted: &str) -> bool {
        matches!(self, Self::Text(text) if text == wanted)
    }
}

/// The YAML tags with which a Compose file controls how a value is merged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    Reset,
    Override,
}

/// The tags of a file, by the numbers of their nodes.
pub type Tags = BTreeMap<u32, Tag>;
pub(super) type SyntaxError = (Option<Place>, Problem);
pub(super) type Reader = fn(&str) -> Result<Node, SyntaxError>;

/// Serializes `content` as YAML. All map keys must be strings, in which case serialization cannot fail.
pub fn write(content: &impl Serialize) -> String {
    serde_yaml::to_string(content).unwrap_or_default()
}

/// Parses a file. Errors never quote the file's content.
pub fn read(text: &str) -> Result<Node, SyntaxError> {
    read_with(text, &mut Parser::default())
}

/// Reads a stack file, which has no tags.
pub fn read_stack(text: &str) -> Result<Node, SyntaxError> {
    let mut parser = Parser {
        limits: Limits::COMPOSE,
        ..Parser::default()
    };
    read_with(text, &mut parser)
}

/// Like [`read`], and also returns the numbers of the one-line strings that have no quotes.
pub(super) fn read_with_unquoted(text: &str) -> Result<(Node, BTreeSet<u32>), SyntaxError> {
    let mut parser = Parser::default();
    let root = read_with(text, &mut parser)?;
    // serde does not report a string's style, but the character before the string shows it.
    parser.starts.retain(|_, start| {
        let offset = start.checked_sub(text.as_ptr().addr());
        let before = offset.and_then(|offset| text.get(..offset));
        before.is_some_and(|before| !before.ends_with(['"', '\'']))
    });
    Ok((root, parser.starts.into_keys().collect()))
}

/// Reads a file that may have Compose's tags. The numbers of its nodes start at `first`.
pub fn read_with_tags(text: &str, first: u32) -> Result<(Node, Tags), SyntaxError> {
    let mut parser = Parser {
        first,
        ..Parser::of_compose()
    };
    let root = read_with(text, &mut parser)?;
    Ok((root, parser.tags.unwrap_or_default()))
}

fn read_with(text: &str, parser: &mut Parser) -> Result<Node, SyntaxError> {
    if text.len() > MAX_BYTES {
        return Err((None, Problem::TooMuch("more than 256 KiB")));
    }
    if let Some(place) = syntax::too_deep(text, MAX_OPEN) {
        return Err((Some(place), Problem::TooMuch(TOO_DEEP)));
    }
    parse(text, parser).map_err(|error| {
        let place = place_of(&error);
        match parser.error.take() {
            Some(problem) => (place, problem),
            None => syntax::problem(place, &error.to_string()),
        }
    })
}

/// Returns the position of the node with this number.
pub fn locate(text: &str, number: u32) -> Option<Place> {
    let mut parser = Parser {
        fail_at: Some(number),
        ..Parser::of_compose()
    };
    parse(text, &mut parser).err().as_ref().and_then(place_of)
}

/// Returns the lines of a valid file's strings, by the numbers of their nodes. Strings that have escape sequences or
/// several lines are missing.
pub fn lines(text: &str) -> BTreeMap<u32, usize> {
    let mut parser = Parser::of_compose();
    if read_with(text, &mut parser).is_err() {
        return BTreeMap::new();
    }
    let is_break = |(at, character): &(usize, &str)| {
        *character == "\n" || text.as_bytes().get(at + 1) != Some(&b'\n')
    };
    let breaks = text.match_indices(['\r', '\n']).filter(is_break);
    let breaks: Vec<usize> = breaks.map(|(at, _)| text.as_ptr().addr() + at).collect();
    for start in parser.starts.values_mut() {
        *start = 1 + breaks.partition_point(|address| address < start);
    }
    parser.starts
}

fn parse(text: &str, parser: &mut Parser) -> Result<Node, serde_yaml::Error> {
    let mut documents = serde_yaml::Deserializer::from_str(text);
    let Some(first) = documents.next() else {
        return Err(serde_yaml::Error::custom(syntax::NO_DOCUMENT));
    };
    let root = (&mut *parser).deserialize(first)?;
    match documents.next() {
        None => Ok(root),
        // Only one document is allowed. The second is parsed only to get a position for the error.
        Some(second) => {
            parser.fail_at = Some(parser.next);
            parser.deserialize(second)
        }
    }
}

fn place_of(error: &serde_yaml::Error) -> Option<Place> {
    error.location().map(|location| Place {
        line: location.line(),
        column: location.column(),
    })
}

/// One pass over the file, every node in order.
#[derive(Default)]
struct Parser {
    limits: Limits,
    first: u32,
    /// `None` if tags are refused.
    tags: Option<Tags>,
    next: u32,
    depth: u32,
    text: usize,
    /// The memory address of each string that is a part of the file's text, by the number of its node.
    starts: BTreeMap<u32, usize>,
    fail_at: Option<u32>,
    error: Option<Problem>,
}

impl Parser {
    fn of_compose() -> Self {
        Self {
            limits: Limits::COMPOSE,
            tags: Some(Tags::new()),
            ..Self::default()
        }
    }

    fn too_much<E: serde::de::Error>(&mut self, what: &'static str) -> E {
        self.error = Some(Problem::TooMuch(what));
        E::custom("too much")
    }

    fn node<E: serde::de::Error>(&mut self, value: Value) -> Result<Node, E> {
        Ok(Node {
            number: self.number()?,
            value,
        })
    }

    fn number<E: serde::de::Error>(&mut self) -> Result<u32, E> {
        let number = self.next;
        if self.fail_at == Some(number) {
            self.error = Some(Problem::Syntax(syntax::TWO_DOCUMENTS));
            return Err(E::custom("here"));
        }
        if number >= self.limits.nodes {
            return Err(self.too_much(self.limits.too_many_nodes));
        }
        self.next += 1;
        Ok(self.first + number)
    }

    fn deeper<E: serde::de::Error>(&mut self) -> Result<u32, E> {
        let number = self.number()?;
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(self.too_much(TOO_DEEP));
        }
        Ok(number)
    }
}

impl<'de> DeserializeSeed<'de> for &mut Parser {
    type Value = Node;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Node, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Parser {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("YAML")
    }

    fn visit_unit<E: serde::de::Error>(self) -> Result<Node, E> {
        self.node(Value::Null)
    }

    fn visit_none<E: serde::de::Error>(self) -> Result<Node, E> {
        self.node(Value::Null)
    }

    fn visit_bool<E: serde::de::Error>(self, value: bool) -> Result<Node, E> {
        self.node(Value::Bool(value))
    }

    fn visit_i64<E: serde::de::Error>(self, value: i64) -> Result<Node, E> {
        self.node(Value::Whole(value.into()))
    }

    fn visit_u64<E: serde::de::Error>(self, value: u64) -> Result<Node, E> {
        self.node(Value::Whole(value.into()))
    }

    fn visit_i128<E: serde::de::Error>(self, value: i128) -> Result<Node, E> {
        self.node(Value::Whole(value))
    }

    fn visit_u128<E: serde::de::Error>(self, value: u128) -> Result<Node, E> {
        self.node(Value::Whole(i128::try_from(value).unwrap_or(i128::MAX)))
    }

    fn visit_f64<E: serde::de::Error>(self, value: f64) -> Result<Node, E> {
        self.node(Value::Real(value))
    }

    fn visit_str<E: serde::de::Error>(self, value: &str) -> Result<Node, E> {
        self.text = self.text.saturating_add(value.len());
        if self.text > self.limits.text {
            return Err(self.too_much(self.limits.too_much_text));
        }
        self.node(Value::Text(value.to_owned()))
    }

    fn visit_borrowed_str<E: serde::de::Error>(self, value: &'de str) -> Result<Node, E> {
        self.starts.insert(self.next, value.as_ptr().addr());
        self.visit_str(value)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let number = self.deeper()?;
        let mut list = Vec::new();
        while let Some(item) = items.next_element_seed(&mut *self)? {
            list.push(item);
        }
        self.depth -= 1;
        let value = Value::List(list);
        Ok(Node { number, value })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Node, A::Error> {
        let number = self.deeper()?;
        let mut map = Vec::new();
        while let Some(key) = entries.next_key_seed(&mut *self)? {
            map.push((key, entries.next_value_seed(&mut *self)?));
        }
        self.depth -= 1;
        let value = Value::Map(map);
        Ok(Node { number, value })
    }

    fn visit_enum<A: serde::de::EnumAccess<'de>>(self, tagged: A) -> Result<Node, A::Error> {
        let (name, value) = tagged.variant::<String>()?;
        let tag = match name.as_str() {
            "reset" if self.tags.is_some() => Tag::Reset,
            "override" if self.tags.is_some() => Tag::Override,
            _ => {
                self.error = Some(Problem::Syntax(syntax::TAG));
                return Err(A::Error::custom("tag"));
            }
        };
        let node = value.newtype_variant_seed(&mut *self)?;
        self.tags.get_or_insert_default().insert(node.number, tag);
        Ok(node)
    }
}
