//! Keeps a failed renewal of credentials from ending a backup.

use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use object_store::CredentialProvider;

use super::failure::Failure;

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// Makes every failure of a source temporary once it has supplied credentials. Its settings are then known to be right,
/// and its errors do not tell an outage from a refusal: Azure's metadata service responds with 404 during an update,
/// and a token file may be missing while it is replaced.
pub(super) fn patient<T: Debug + Send + Sync + 'static>(source: Provider<T>) -> Provider<T> {
    Arc::new(Patient { source, has_worked: AtomicBool::new(false) })
}

#[derive(Debug)]
struct Patient<T> {
    source: Provider<T>,
    has_worked: AtomicBool,
}

#[async_trait]
impl<T: Debug + Send + Sync> CredentialProvider for Patient<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        let result = self.source.get_credential().await;
        let has_worked = self.has_worked.fetch_or(result.is_ok(), Ordering::Relaxed);
        result.map_err(|e| if has_worked { Failure::temporary(Failure::from(e)).into() } else { e })
    }
}
