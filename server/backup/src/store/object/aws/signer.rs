//! Signs a request to S3 again after headers have been added to it. S3 refuses a `Content-MD5` that is not signed.

use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::HttpRequest;

use crate::store::object::failure::Failure;

pub(in crate::store::object) struct Signer {
    pub(super) credentials: AwsCredentialProvider,
    pub(super) region: String,
}

impl Signer {
    pub(in crate::store::object) async fn sign(&self, request: &mut HttpRequest) -> Result<(), Failure> {
        let credential = self.credentials.get_credential().await?;
        // The credentials may have been renewed since the first signature.
        request.headers_mut().remove("x-amz-security-token");
        let hex = request.headers().get("x-amz-content-sha256").and_then(|value| value.to_str().ok());
        let byte = |at: usize| u8::from_str_radix(hex?.get(2 * at..2 * at + 2)?, 16).ok();
        let digest: Option<Vec<u8>> = (0..32).map(byte).collect();
        Ok(AwsAuthorizer::new(&credential, "s3", &self.region).try_authorize(request, digest.as_deref())?)
    }
}
