//! Keeps the public paths of released versions working after their items were moved or renamed.
//!
//! Each module here is re-exported, hidden, by the module whose former names it holds. New code must not use these
//! names.
#![allow(missing_docs)]

pub(crate) mod root {
    #[doc(hidden)]
    pub use crate::StepCallback as Between;

    pub mod draw {
        pub use crate::spec::generate::swarm;
    }

    #[doc(hidden)]
    pub use crate::check::coverage as reach;
}

pub(crate) mod check {
    pub use crate::check::{BrokenInvariant as Broken, ReplyCounts as Judged};
}

pub(crate) mod disk {
    pub use crate::disk::PowerLossSummary as Survived;
}

pub(crate) mod exhaust {
    pub use crate::search::exhaust::{Counterexample as Found, MembershipChange as Change, VisitedStates as Seen};
}

pub(crate) mod model {
    pub use crate::model::{SaslStep as Said, authenticate as proves, check_encoding as exact, sasl_step as said};
}

pub(crate) mod report {
    pub use crate::report::{EarlierFact as Earlier, Origin as Who, SendOutcome as Fate, ServerState as Standing};
}

pub(crate) mod spec {
    #[doc(hidden)]
    pub use crate::spec::{CrashPoint as Aim, FaultSpec as Explicit, HealedQuorum as Core, PartitionMode as Mode};
}

pub(crate) mod workload {
    pub use crate::spec::workload::USERS as PEOPLE;
}
