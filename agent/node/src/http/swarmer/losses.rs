//! `/v1/swarmer/recovery/losses`: what needs an operator's decision after a recovery.

use swarmer_http::base::{Outcome, Reply};

use crate::http::Api;
use crate::losses;

pub(crate) async fn list(api: Api) -> Outcome {
    api.parts().authority()?;
    let found = losses::list(api.store(), api.parts().images().ok()).await?;
    Ok(Reply::json(&found))
}
