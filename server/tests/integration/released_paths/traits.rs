//! Names the trait implementations that 33ea2f6 or 86d3871 had and e6cf843c lacked, so that `tests/api/check` does not
//! guard them.

use std::panic::{RefUnwindSafe, UnwindSafe};

macro_rules! implements {
    ($trait:path => $($type:ty),*) => {
        const _: fn() = || {
            fn check<T: $trait>() {}
            $(check::<$type>();)*
        };
    };
}

macro_rules! unwind_safe {
    ($($type:ty),*) => {
        implements!(UnwindSafe => $($type),*);
        implements!(RefUnwindSafe => $($type),*);
    };
}

unwind_safe!(quorate_net::Ports, quorate_net::Settings);
unwind_safe!(quorate_server::bench::load::Load, quorate_server::crew::Stop);
unwind_safe!(quorate_server::config::ServerConfig, quorate_server::config::settings::Settings);
unwind_safe!(quorate_server::source::PeerSource<'static>);
implements!(RefUnwindSafe => quorate_core::request::read::Reading<'static>);
implements!(Send => quorate_server::source::PeerSource<'static>);
implements!(Sync => quorate_server::source::PeerSource<'static>, quorate_net::Driver<(), ()>);
implements!(quorate_server::http::Neighbour => quorate_server::console::Console);
