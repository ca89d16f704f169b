//! Helpers that keep released command lines and their structs working while the options change.

use clap::{Arg, Args, Command};

/// Returns hidden copies of the options of `T`. A subcommand that has them still accepts these global options of its
/// parent, but does not list them.
pub fn hidden<T: Args>() -> Vec<Arg> {
    T::augment_args(Command::new("")).get_arguments().map(|arg| arg.clone().global(true).hide(true)).collect()
}

/// Makes `$released` parse the options of `$options`. `$convert` maps those to `Result<$released, &str>`.
///
/// Callers can write the released struct of a command as a literal, so it cannot gain a field for a new option.
#[macro_export]
macro_rules! args_from {
    ($released:ty, $options:ty, $convert:expr) => {
        impl clap::Args for $released {
            fn augment_args(command: clap::Command) -> clap::Command {
                <$options>::augment_args(command)
            }
            fn augment_args_for_update(command: clap::Command) -> clap::Command {
                <$options>::augment_args(command)
            }
        }

        impl clap::FromArgMatches for $released {
            fn from_arg_matches(matches: &clap::ArgMatches) -> Result<Self, clap::Error> {
                let convert: fn($options) -> Result<Self, &'static str> = $convert;
                convert(<$options>::from_arg_matches(matches)?)
                    .map_err(|why| clap::Error::raw(clap::error::ErrorKind::ArgumentConflict, why))
            }
            fn update_from_arg_matches(&mut self, matches: &clap::ArgMatches) -> Result<(), clap::Error> {
                *self = Self::from_arg_matches(matches)?;
                Ok(())
            }
        }
    };
}
