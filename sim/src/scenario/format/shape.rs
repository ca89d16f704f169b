//! The vocabulary in which the format is described. The reader, the writer and the JSON Schema all use it.
//!
//! Reading a value of a shape *lowers* it to the JSON form of the simulator's own types, for example `"3s"` to `3000`.
//! Writing does the reverse.

use serde_json::Value;

use crate::spec::Host;

/// The values that one place in a file accepts.
#[derive(Clone, Debug)]
pub(super) enum Shape {
    Bool,
    Null,
    Text,
    /// An integer in this inclusive range.
    Int(i64, i64),
    /// An unsigned 64-bit number, also as a string, because some JSON tools round large numbers.
    Seed,
    /// A duration, lowered to a whole number of the unit in this inclusive range.
    Duration(Unit, i64, i64),
    /// A time since the start of the run, lowered to an [`crate::spec::At`].
    Instant,
    /// One of some words, each with its lowered value. The first field says what the words name.
    Choice(&'static str, Vec<(&'static str, Value)>),
    /// Names of hosts, lowered to a comma-separated list.
    Hosts(Hosts),
    /// A list with at most this many items.
    List(Box<Self>, usize),
    /// A list of a minimum and a maximum.
    Pair(Box<Self>),
    /// An object with free keys: the shape of the keys, and that of the values.
    Map(Box<Self>, Box<Self>),
    Object(Vec<Key>),
    /// An object whose key `do` selects its other keys. The first field says what `do` names.
    Tagged(&'static str, Vec<Variant>),
    /// The first shape of the value's JSON type. Of several objects, the one with the most matching keys is used.
    Either(Vec<Self>),
    /// A shape with a further step of lowering, and its reverse, which fails for values that this shape cannot express.
    Mapped(Box<Self>, fn(Value) -> Value, fn(&Value) -> Option<Value>),
    /// A shape that the JSON Schema defines once, under this name.
    Named(&'static str, Box<Self>),
}

/// The unit to which a duration is lowered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unit {
    Us,
    Ms,
    Ticks,
}

impl Unit {
    pub(super) const fn us(self, tick_ms: i64) -> i128 {
        match self {
            Self::Us => 1,
            Self::Ms => 1000,
            Self::Ticks => tick_ms as i128 * 1000,
        }
    }
}

/// The hosts that a key may name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Hosts {
    /// One server, by name.
    ServerName,
    /// One server, by name, which a reconfiguration may add although it does not exist.
    Member,
    /// Servers, by name.
    ServerNames,
    /// Servers and clients, by name.
    Names,
    /// One server, by name or role.
    Server,
    Servers,
    /// Servers and clients.
    Processes,
    /// One side of a network fault.
    Side,
    Clients,
    /// The clients that send an operation. One alone is written as its number.
    Client,
}

impl Hosts {
    pub(super) const fn allows(self, host: Host) -> bool {
        match host {
            Host::Server(_) => !matches!(self, Self::Clients | Self::Client),
            Host::Client(_) => {
                matches!(self, Self::Names | Self::Processes | Self::Side | Self::Clients | Self::Client)
            }
            Host::Leader | Host::Follower | Host::OldLeader => {
                matches!(self, Self::Server | Self::Servers | Self::Processes | Self::Side)
            }
            Host::Followers | Host::Observers => matches!(self, Self::Servers | Self::Processes | Self::Side),
            Host::All => matches!(self, Self::Servers | Self::Processes | Self::Side | Self::Clients | Self::Client),
            Host::Clients => matches!(self, Self::Processes | Self::Side | Self::Clients | Self::Client),
            Host::Sender => matches!(self, Self::Clients),
            Host::Rest => matches!(self, Self::Side),
            Host::Everything => matches!(self, Self::Names | Self::Side),
        }
    }

    pub(super) const fn is_single(self) -> bool {
        matches!(self, Self::ServerName | Self::Member | Self::Server)
    }

    /// Returns whether a plain number names a client.
    pub(super) const fn takes_numbers(self) -> bool {
        matches!(self, Self::Clients | Self::Client)
    }

    /// Returns the words other than numbered names that are allowed.
    pub(super) fn words(self) -> impl Iterator<Item = &'static str> {
        let all = Host::ROLES.iter().copied().chain([(Host::Everything, "*")]);
        all.filter(move |(host, _)| self.allows(*host)).map(|(_, word)| word)
    }
}

/// A key of an object.
#[derive(Clone, Debug)]
pub(super) struct Key {
    pub(super) name: &'static str,
    /// The name of the lowered value.
    pub(super) lowered: &'static str,
    pub(super) shape: Shape,
    pub(super) required: bool,
    pub(super) doc: &'static str,
}

/// The key that every object accepts and that has no meaning, for tools that cannot keep comments.
pub(super) const COMMENT: &str = "comment";
/// The key that selects a [`Variant`].
pub(super) const TAG: &str = "do";

/// Creates an optional key.
pub(super) const fn key(name: &'static str, shape: Shape, doc: &'static str) -> Key {
    Key { name, lowered: name, shape, required: false, doc }
}

impl Key {
    pub(super) const fn required(mut self) -> Self {
        self.required = true;
        self
    }

    /// Gives the lowered value another name.
    pub(super) const fn to(mut self, lowered: &'static str) -> Self {
        self.lowered = lowered;
        self
    }
}

/// One value of `do`, with the keys that go with it.
#[derive(Clone, Debug)]
pub(super) struct Variant {
    pub(super) name: &'static str,
    pub(super) doc: &'static str,
    pub(super) keys: Vec<Key>,
}

/// The limit for lists that have no limit of their own.
pub(in crate::scenario) const MAX_ITEMS: usize = 1_000_000;

impl Shape {
    /// Creates a choice among words that are lowered to themselves.
    pub(super) fn words(what: &'static str, words: impl IntoIterator<Item = &'static str>) -> Self {
        Self::Choice(what, words.into_iter().map(|word| (word, word.into())).collect())
    }

    /// Creates a choice among words with other lowered values.
    pub(super) fn choice<T: Into<Value> + Copy>(what: &'static str, words: &[(&'static str, T)]) -> Self {
        Self::Choice(what, words.iter().map(|(word, value)| (*word, (*value).into())).collect())
    }

    pub(super) fn list(self) -> Self {
        Self::List(Box::new(self), MAX_ITEMS)
    }

    pub(super) fn map(keys: Self, values: Self) -> Self {
        Self::Map(Box::new(keys), Box::new(values))
    }

    pub(super) fn or(self, other: Self) -> Self {
        match self {
            Self::Either(mut shapes) => {
                shapes.push(other);
                Self::Either(shapes)
            }
            shape => Self::Either(vec![shape, other]),
        }
    }

    pub(super) fn mapped(self, lower: fn(Value) -> Value, raise: fn(&Value) -> Option<Value>) -> Self {
        Self::Mapped(Box::new(self), lower, raise)
    }

    pub(super) fn named(self, name: &'static str) -> Self {
        Self::Named(name, Box::new(self))
    }

    /// Accepts a range as `[min, max]`, or one value for both.
    pub(super) fn or_range(self) -> Self {
        let both = |value: Value| vec![value.clone(), value].into();
        self.clone().mapped(both, |pair| (pair[0] == pair[1]).then(|| pair[0].clone())).or(Self::Pair(Box::new(self)))
    }

    /// Returns the shape without its wrappers.
    pub(super) fn bare(&self) -> &Self {
        match self {
            Self::Mapped(shape, ..) | Self::Named(_, shape) => shape.bare(),
            shape => shape,
        }
    }
}
