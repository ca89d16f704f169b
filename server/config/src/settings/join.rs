//! The values of `quorate.join*`.

use quorate_core::config::{MAX_SIZE, MemberList, PeerConfig, SizeSource};
use quorate_core::ids::Sid;

/// A field is `None` if its key is absent.
#[derive(Clone, Debug, Default)]
pub struct JoinSettings {
    pub(crate) list: Option<MemberList>,
    pub(crate) id: Option<Sid>,
    size: Option<SizeSource>,
    /// The name of a StatefulSet that is not the pod's own.
    stateful_set: Option<String>,
}

impl JoinSettings {
    /// Parses the value of `quorate.join.size`. The error says what was expected.
    pub(crate) fn set_size(&mut self, text: &str) -> Result<(), String> {
        let is_name =
            |name: &str| !name.is_empty() && name.chars().all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '.'));
        (self.size, self.stateful_set) = match (text.parse(), text.split_once(':')) {
            (Ok(initial @ 1..=MAX_SIZE), _) => (Some(SizeSource::Replicated { initial }), None),
            _ if text == "kubernetes" => (Some(SizeSource::External), None),
            (_, Some(("kubernetes", name))) if is_name(name) => (Some(SizeSource::External), Some(name.to_owned())),
            _ => return Err(format!("expected a number from 1 to {MAX_SIZE}, kubernetes or kubernetes:STATEFULSET")),
        };
        Ok(())
    }

    /// Returns where the desired size comes from. By default it is the length of the list, which a pattern lacks.
    pub(crate) fn size_source(&self, list: &MemberList) -> Option<SizeSource> {
        self.size.or((!list.is_pattern()).then_some(SizeSource::Replicated { initial: list.entries().len() as u32 }))
    }

    /// Returns the name of the StatefulSet whose replicas are the desired size, if there is one.
    pub(crate) fn stateful_set(self, peer: &PeerConfig) -> Option<String> {
        let join = peer.join.as_ref().filter(|join| join.size == SizeSource::External)?;
        let pod = first_label(join.own.hosts().next()?);
        Some(self.stateful_set.unwrap_or_else(|| pod.rsplit_once('-').map_or(pod, |(name, _)| name).to_owned()))
    }
}

pub(crate) fn first_label(host: &str) -> &str {
    host.split('.').next().unwrap_or(host)
}
