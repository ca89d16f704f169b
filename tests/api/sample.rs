//! A release of a library, and with `--cfg next` its next version. `check` tests itself on them: it must report exactly
//! the items whose names begin with "refused" or "broken".

/// A released type.
pub struct Shown;

#[doc(hidden)]
pub mod hidden {
    pub struct Released;

    impl Released {
        pub fn released() {}
    }

    /// A comment does not help in a hidden module.
    #[cfg(next)]
    pub fn refused_in_hidden_module() {}
}

pub struct BrokenByNewField {
    pub old: u8,
    #[cfg(next)]
    pub new: u8,
}

#[cfg(not(next))]
pub fn broken_by_removal() {}

#[cfg(next)]
pub use next::*;

#[cfg(next)]
mod next {
    /// Documented.
    pub fn function() {}

    pub fn refused_without_documentation() {}

    /// Documented.
    #[doc(hidden)]
    pub fn refused_as_hidden() {}

    /// Documented.
    #[non_exhaustive]
    pub struct Growing {
        pub field: u8,
    }

    /// Documented.
    pub struct Opaque(u8);

    /// Documented.
    pub struct RefusedLiteral {
        pub field: u8,
    }

    /// Documented.
    #[non_exhaustive]
    pub enum Open {
        Variant,
    }

    /// Documented.
    pub enum RefusedExhaustive {
        Variant,
    }

    impl super::Shown {
        /// Documented.
        pub fn method() {}

        /// Documented.
        #[doc(hidden)]
        pub fn refused_hidden_method() {}
    }

    impl super::hidden::Released {
        /// Documented.
        pub fn refused_on_hidden_type() {}
    }

    pub mod internal {
        pub struct Anything;
        pub struct RefusedOutsideInternal;
    }

    pub use internal::RefusedOutsideInternal;
}
