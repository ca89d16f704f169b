//! The profiles in `~/.aws/credentials` and `~/.aws/config`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_support::input::{self, Limit};

use crate::store::object::environment::{first_variable, variable};

#[derive(Default)]
struct Section {
    /// A nested key has the form `s3.addressing_style`.
    values: BTreeMap<String, String>,
    /// Where the first line that could not be parsed is. It matters only if the section is used.
    invalid_line: Option<String>,
}

/// Both files together. The credentials file has precedence.
#[derive(Default)]
struct Files {
    /// By the name of a profile, or by `services NAME`.
    sections: BTreeMap<String, Section>,
    /// Where the first line outside any section is. It may be meant for a profile that seems to be missing.
    stray_line: Option<String>,
    /// The places that were searched, for messages.
    paths: Vec<String>,
}

impl Files {
    fn read() -> Result<Self, String> {
        let mut files = Self::default();
        for (name, file) in [("AWS_SHARED_CREDENTIALS_FILE", "credentials"), ("AWS_CONFIG_FILE", "config")] {
            let path = variable(name).unwrap_or_else(|| format!("~/.aws/{file}"));
            let path = match (path.strip_prefix("~/"), variable("HOME")) {
                (Some(rest), Some(home)) => PathBuf::from(home).join(rest),
                _ => PathBuf::from(path),
            };
            let shown = path.display().to_string();
            if path.exists() {
                let text = input::read_text(&path, Limit::CONFIGURATION);
                files.parse(&shown, &text.map_err(|e| format!("cannot read {shown}: {e}"))?);
            }
            files.paths.push(shown);
        }
        Ok(files)
    }

    fn parse(&mut self, path: &str, text: &str) {
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
        let mut section = None;
        // The key without a value that the following, deeper lines belong to, and its indentation.
        let mut parent: Option<(String, usize)> = None;
        for (index, indented) in text.lines().enumerate() {
            let (line, indentation) = (indented.trim(), indented.len() - indented.trim_start().len());
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            if let Some((title, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                let title = title.split_whitespace().collect::<Vec<_>>().join(" ");
                let name = title.strip_prefix("profile ").unwrap_or(&title).trim_matches(['"', '\'']);
                section = Some(self.sections.entry(name.to_owned()).or_default());
                parent = None;
                continue;
            }
            let place = || format!("{path}, line {}", index + 1);
            let Some(section) = &mut section else {
                self.stray_line.get_or_insert_with(place);
                continue;
            };
            // Python's parser, which the AWS CLI uses, also accepts a colon.
            let Some((key, value)) = line.split_once(['=', ':']) else {
                section.invalid_line.get_or_insert_with(place);
                continue;
            };
            let (key, value) = (key.trim().to_lowercase(), value.trim());
            parent = parent.filter(|(_, outer)| indentation > *outer);
            let key = parent.as_ref().map_or_else(|| key.clone(), |(outer, _)| format!("{outer}.{key}"));
            if !value.is_empty() {
                section.values.entry(key).or_insert_with(|| value.to_owned());
            } else if parent.is_none() {
                parent = Some((key, indentation));
            }
        }
    }

    fn section(&self, name: &str) -> Result<Option<&Section>, String> {
        let section = self.sections.get(name);
        match section.and_then(|section| section.invalid_line.as_ref()) {
            Some(place) => Err(format!("{place}: expected KEY = VALUE")),
            None => Ok(section),
        }
    }
}

pub(super) struct Profile {
    pub(super) name: String,
    files: Arc<Files>,
}

impl Profile {
    /// Reads the profile that the environment selects. Only the default profile may be missing.
    pub(super) fn selected() -> Result<Self, String> {
        let name = first_variable(&["AWS_PROFILE", "AWS_DEFAULT_PROFILE"]).unwrap_or_else(|| "default".to_owned());
        Self::read(&name).map_err(|e| format!("cannot use the AWS profile {name:?}: {e}"))
    }

    pub(super) fn read(name: &str) -> Result<Self, String> {
        Self::within(Arc::new(Files::read()?), name, "AWS_PROFILE")
    }

    /// Returns the profile that `source_profile` names.
    pub(super) fn source(&self, name: &str) -> Result<Self, String> {
        Self::within(Arc::clone(&self.files), name, "source_profile")
    }

    fn within(files: Arc<Files>, name: &str, setting: &str) -> Result<Self, String> {
        let is_missing = files.section(name)?.is_none();
        if let Some(place) = files.stray_line.as_ref().filter(|_| is_missing) {
            return Err(format!("{place}: expected the name of a profile, such as [default]"));
        }
        if is_missing && name != "default" {
            let paths = files.paths.join(" or ");
            return Err(format!("there is no profile {name:?} in {paths}; add it, or correct {setting}"));
        }
        Ok(Self { name: name.to_owned(), files })
    }

    pub(super) fn get(&self, key: &str) -> Option<String> {
        self.files.sections.get(&self.name)?.values.get(key).cloned()
    }

    /// Returns the first of these variables that is set, or else the key, which may also be nested in `s3` or `s3api`.
    pub(super) fn setting(&self, variables: &[&str], key: &str) -> Option<String> {
        first_variable(variables)
            .or_else(|| ["", "s3.", "s3api."].iter().find_map(|at| self.get(&format!("{at}{key}"))))
    }

    pub(super) fn flag(&self, variable: &str, key: &str) -> Result<bool, String> {
        let value = self.setting(&[variable], key).map_or(Ok(false), |value| value.to_lowercase().parse());
        value.map_err(|_| format!("{variable}, or the profile's {key}, must be true or false"))
    }

    /// Returns the configured endpoint of `s3` or `sts`. `general` is the variable for all services.
    pub(super) fn endpoint(&self, service: &str, general: &str) -> Result<Option<String>, String> {
        if let Some(url) = first_variable(&[&format!("{general}_{}", service.to_uppercase()), general]) {
            return Ok(Some(url));
        }
        if let Some(name) = self.get("services") {
            let missing = || format!("the AWS profile {:?} needs a section [services {name}]; add it", self.name);
            let section = self.files.section(&format!("services {name}"))?.ok_or_else(missing)?;
            if let Some(url) = section.values.get(&format!("{service}.endpoint_url")) {
                return Ok(Some(url.clone()));
            }
        }
        Ok(if service == "s3" { self.setting(&[], "endpoint_url") } else { self.get("endpoint_url") })
    }
}
