//! Names every public path of the released commits 33ea2f6 and 86d3871: modules, items, fields, variants and methods.
//!
//! The check is that this module compiles; nothing in it runs. The lists come from rustdoc's JSON output for those
//! commits. Left out are `Leader::has_waited` and the named fields of three enum variants, which 86d3871 had already
//! removed. `tests/api/check` compares the whole API with e6cf843c. Never remove an entry. If one stops compiling, add
//! an alias to the crate's `compat` module.
#![allow(dead_code, deprecated, unused_imports, clippy::let_unit_value, clippy::unneeded_wildcard_pattern)]

macro_rules! items {
    ($($module:ident)::+ => $($name:ident)*) => {
        const _: () = {
            use $($module)::+::{$($name),*};
        };
    };
}

macro_rules! fields {
    ($type:ty => $($field:tt)*) => {
        const _: fn(&$type) = |value| { $(let _ = &value.$field;)* };
    };
}

macro_rules! variants {
    ($type:ty => $($variant:ident $(($($field:tt)*))?)*) => {
        const _: fn(&$type) = |value| {
            type Same<T> = T;
            $(let _ = matches!(value, Same::<$type>::$variant { $($($field: _,)*)? .. });)*
        };
    };
}

macro_rules! methods {
    ($type:ty => $($method:ident)*) => {
        const _: fn() = || { $(let _ = <$type>::$method;)* };
    };
}

macro_rules! trait_methods {
    ($trait:path => $($method:ident)*) => {
        const _: () = {
            fn check<T: $trait>() { $(let _ = <T as $trait>::$method;)* }
        };
    };
}

mod core;
mod net;
mod server;
mod sim;
mod traits;

/// Stands for an argument of any type.
fn any<T>() -> T {
    unreachable!("this module is only compiled")
}
