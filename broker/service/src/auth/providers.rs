//! Keeps the keys of identity providers fresh in the catalogue. Each provider has a task, so one that hangs delays no other. No client
//! ever waits for a provider.

mod https;

use std::{collections::HashMap, sync::Arc};

use anyhow::Context as _;
use felix_access::{
    Issuer, ProviderKeys, printable,
    provider::{Discovery, Fetch, Schedule, read_keys},
};
use felix_catalogue::Catalogue;
use parking_lot::Mutex;
use tokio::{sync::watch, time};
use tokio_util::task::AbortOnDropHandle;

use super::sessions::{Sessions, TICK};
use crate::{base::fatal::essential, shards::catalogue::CatalogueService};
use https::Https;

pub(super) use https::roots_in;

/// For each provider by its name, whether a token has named a key that the broker does not know.
#[derive(Default)]
pub(super) struct UnknownKeys(Mutex<HashMap<String, watch::Sender<bool>>>);

impl UnknownKeys {
    pub(super) fn report(&self, provider: &str) {
        if let Some(flag) = self.0.lock().get(provider) {
            flag.send_if_modified(|is_set| !std::mem::replace(is_set, true));
        }
    }
}

/// Runs a task for each provider that the catalogue names.
pub(crate) async fn follow(sessions: &Arc<Sessions>, service: &Arc<CatalogueService>) {
    let mut catalogue = sessions.policies.watch();
    let mut tasks: Vec<(Issuer, AbortOnDropHandle<()>)> = Vec::new();
    let flags = &sessions.unknown_keys;
    loop {
        let current = Arc::clone(&catalogue.borrow_and_update());
        let named = current.trust().map_or(&[][..], |trust| &trust.spec().issuers);
        for (gone, _) in tasks.extract_if(.., |(provider, _)| !named.contains(provider)) {
            flags.0.lock().remove(&gone.name);
        }
        for provider in named {
            if !tasks.iter().any(|(running, _)| running == provider) {
                let flag = watch::Sender::new(false);
                flags.0.lock().insert(provider.name.clone(), flag.clone());
                let task = tokio::spawn(essential(
                    "provider keys",
                    keep_fresh(Arc::clone(sessions), Arc::clone(service), provider.clone(), flag),
                ));
                tasks.push((provider.clone(), AbortOnDropHandle::new(task)));
            }
        }
        if catalogue.changed().await.is_err() {
            return;
        }
    }
}

async fn keep_fresh(
    sessions: Arc<Sessions>,
    service: Arc<CatalogueService>,
    provider: Issuer,
    unknown_key: watch::Sender<bool>,
) {
    let mut schedule = Schedule::default();
    let mut flag = unknown_key.subscribe();
    let mut last_failure = None;
    loop {
        // A provider that is removed and added again at once keeps this task, but not its keys.
        let is_wanted = *flag.borrow_and_update() || !has_keys(&service.current(), &provider);
        if let Some(what) = schedule.begin(sessions.policies.now(), is_wanted) {
            let fetched = fetch(&sessions, &service, &provider, what).await;
            unknown_key.send_replace(false);
            let failure = fetched
                .map(|discovery| schedule.succeed(discovery))
                .err()
                .map(|error| {
                    error
                        .chain()
                        .map(|cause| printable(&cause.to_string()))
                        .collect::<Vec<_>>()
                        .join(": ")
                });
            if failure != last_failure {
                let issuer = &provider.name;
                match &failure {
                    Some(error) => {
                        tracing::warn!(issuer, %error, "cannot fetch the keys of an issuer; the last good ones stay in use")
                    }
                    None => tracing::info!(issuer, "the keys of an issuer are fetched again"),
                }
            }
            last_failure = failure;
        }
        time::timeout(TICK, flag.changed()).await.ok();
    }
}

async fn fetch(
    sessions: &Sessions,
    service: &CatalogueService,
    provider: &Issuer,
    what: Fetch,
) -> anyhow::Result<Discovery> {
    let https = Https::trusting(provider.ca_pem.clone()).await?;
    let discovery = match what {
        Fetch::Keys(known) => known,
        Fetch::All => {
            let url = Discovery::url(provider);
            Discovery::read(provider, &https.get(&url).await.context(url)?)?
        }
    };
    let url = discovery.jwks_uri.clone();
    let keys = ProviderKeys {
        issuer: discovery.issuer.clone(),
        keys: read_keys(&https.get(&url).await.context(url)?)?,
        since: sessions.policies.now(),
    };
    service
        .update(|next| next.put_provider_keys(provider, keys.clone()))
        .await?;
    Ok(discovery)
}

fn has_keys(catalogue: &Catalogue, provider: &Issuer) -> bool {
    let fetched = catalogue
        .trust()
        .and_then(|trust| trust.providers().get(&provider.name));
    fetched.is_some_and(|fetched| !fetched.keys.is_empty())
}

/// For each provider, its name and the age of its keys in seconds.
pub(crate) fn key_ages(catalogue: &Catalogue, now: u64) -> Vec<(String, u64)> {
    let providers = catalogue.trust().into_iter().flat_map(|trust| trust.providers());
    providers
        .map(|(name, keys)| (name.clone(), now.saturating_sub(keys.since)))
        .collect()
}
