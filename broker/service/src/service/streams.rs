//! Creates, changes and deletes streams. The admin API, restores, Kafka's topics, the stream of Kafka's groups and the embedded broker
//! all come through here, so none of them can miss a check.

mod growth;
mod id_memory;
mod max_bytes;
mod readiness;

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hasher},
    sync::Arc,
};

use felix_catalogue::{
    BeginRestore, Catalogue, ChangeError, GroupSpec, GrowthRefusal, Omitted, PutOutcome, PutStream,
    SpecError, StreamClass, StreamEntry, StreamSpec, TopicExtras,
};

use crate::{
    cluster::{Cluster, placement::brokers_to_avoid},
    context::BrokerContext,
    shards::catalogue::{CatalogueError, new_incarnation},
};

/// How often a growth is checked again because others have begun meanwhile. In each round, one of them wins.
const MAX_RECHECKS: usize = 32;

/// A request to create or change a stream.
pub struct NewStream<'a> {
    /// The caller checks it against the grammar, because that refuses the names of internal streams.
    pub name: &'a str,
    /// Only its owner may change or delete a stream.
    pub owner: &'a str,
    /// The stream's fields.
    pub spec: StreamSpec,
    /// What happens if the stream exists.
    pub mode: PutMode<'a>,
}

/// Whether a request may create a stream, change it, or both.
#[derive(Clone, Copy)]
pub enum PutMode<'a> {
    /// A stream that exists gets the spec.
    CreateOrChange {
        /// The request fails if the catalogue has another version.
        expected_version: Option<u64>,
        /// While the stream has this [`revision`], the catalogue may have another version than the expected one.
        expected_revision: Option<&'a str>,
        /// The fields that get their values from [`Catalogue::complete_spec`].
        omitted: Omitted<'a>,
        /// A memory stream may grow, which discards its records.
        discards_records: bool,
        /// The groups that the owner declares if the stream is new.
        groups: &'a BTreeMap<String, GroupSpec>,
    },
    /// A stream that exists takes only the number of shards from the spec.
    Grow,
    /// A stream that exists stays as it is, and the outcome is [`PutOutcome::Same`].
    Create,
    /// The same, but if the cluster cannot have this stream, a durable one with this other name is created.
    CreateOrDurable(&'a str),
    /// Like [`Self::Create`], for a topic of Kafka's clients.
    CreateTopic(&'a TopicExtras),
    /// Begins a restore; see [`BeginRestore`]. The stream is served when the restore is finished.
    Restore {
        /// The incarnation that the stream gets.
        incarnation: &'a str,
        /// The default that its retention had.
        default_retention_bytes: Option<u64>,
        /// For each shard, the offset jumps before the end of its backup.
        epochs: &'a [u32],
        /// The growths that it has had.
        growths: &'a [felix_catalogue::Growth],
    },
}

impl PutMode<'_> {
    const fn may_change(self) -> bool {
        matches!(self, Self::CreateOrChange { .. } | Self::Grow)
    }

    fn expected_version(self) -> Option<u64> {
        match self {
            Self::CreateOrChange { expected_version, .. } => expected_version,
            Self::Grow
            | Self::Create
            | Self::CreateOrDurable(_)
            | Self::CreateTopic(_)
            | Self::Restore { .. } => None,
        }
    }
}

impl<'a> NewStream<'a> {
    /// The request with the values that this catalogue gives its omitted fields.
    fn completed(&self, context: &BrokerContext, catalogue: &Catalogue) -> Result<Self, ChangeError> {
        let mut spec = self.spec.clone();
        if let PutMode::CreateOrChange { omitted, .. } = self.mode {
            spec = catalogue.complete_spec(self.name, spec, omitted, expects_peers(context))?;
        }
        Ok(Self { spec, ..*self })
    }

    fn to_put(&self, context: &BrokerContext, incarnation: &'a str) -> PutStream<'a> {
        PutStream {
            name: self.name,
            owner: self.owner,
            expected_version: self.mode.expected_version(),
            spec: self.spec.clone(),
            incarnation,
            now_ms: context.clock.now().0 / 1_000_000,
        }
    }
}

/// Creates, changes and deletes streams, for the whole cluster.
#[derive(Clone, Copy)]
pub struct StreamManager<'a> {
    context: &'a BrokerContext,
}

impl<'a> StreamManager<'a> {
    /// It has no state, so each request makes its own.
    pub const fn new(context: &'a BrokerContext) -> Self {
        Self { context }
    }

    /// See [`Catalogue::default_class`].
    pub fn default_class(self) -> Result<StreamClass, ChangeError> {
        let catalogue = self.context.catalogue.current();
        catalogue.default_class(expects_peers(self.context))
    }

    /// Checks a stream, and places its shards. It can be published to when this returns.
    pub async fn put(self, new: NewStream<'_>) -> Result<(PutOutcome, Arc<Catalogue>), CatalogueError> {
        for _ in 0..MAX_RECHECKS {
            match self.try_put(&new).await {
                Err(CatalogueError::Change(ChangeError::Growth(GrowthRefusal::Overtaken))) => {}
                outcome => return outcome,
            }
        }
        self.try_put(&new).await
    }

    async fn try_put(self, new: &NewStream<'_>) -> Result<(PutOutcome, Arc<Catalogue>), CatalogueError> {
        let context = self.context;
        let mode = new.mode;
        let incarnation = new_incarnation();
        let seen = if mode.may_change() {
            growth::newest_catalogue(context).await?
        } else {
            context.catalogue.current()
        };
        let checked = new.completed(context, &seen)?;
        id_memory::check(context, &checked).map_err(ChangeError::Invalid)?;
        if mode.may_change() {
            max_bytes::check(context, &seen, new.name, &checked.spec)
                .await
                .map_err(ChangeError::Invalid)?;
        }
        let requested = checked.to_put(context, &incarnation);
        let grows = growth::is_requested(&seen, &requested, mode);
        let takes_room = grows && growth::check(context, &seen, &requested, mode).await?;
        let adds_shards = grows || !seen.streams().contains_key(new.name);
        let away = &brokers_to_avoid(context.cluster.as_deref(), adds_shards).await;
        let seen_version = seen.version();
        let changed = context.catalogue.change(|next| {
            let put = PutStream {
                spec: new.completed(context, next)?.spec,
                ..requested
            };
            // Another request has created the stream meanwhile, so this growth was not checked.
            if !grows && growth::is_requested(next, &put, mode) {
                return Err(ChangeError::VersionConflict {
                    expected: seen_version,
                    actual: next.version(),
                });
            }
            if takes_room && next.has_growth_after(seen_version) {
                return Err(GrowthRefusal::Overtaken.into());
            }
            apply(next, put, mode, away)
        });
        changed.await
    }

    /// Raises a stream's number of shards, and keeps its other fields. With `validate_only`, it only makes the checks.
    pub async fn grow(
        self,
        name: &str,
        owner: &str,
        shards: u16,
        validate_only: bool,
    ) -> Result<(), CatalogueError> {
        let context = self.context;
        let catalogue = growth::newest_catalogue(context).await?;
        let entry = catalogue.streams().get(name).ok_or(ChangeError::NotFound)?;
        let new = NewStream {
            name,
            owner,
            spec: StreamSpec {
                shards,
                ..entry.requested_spec()
            },
            mode: PutMode::Grow,
        };
        if validate_only {
            id_memory::check(context, &new).map_err(ChangeError::Invalid)?;
            let put = new.to_put(context, &entry.incarnation);
            return growth::check(context, &catalogue, &put, new.mode).await.map(drop);
        }
        self.put(new).await.map(drop)
    }

    /// Changes the stream of a topic to what `decide` makes of its newest entry, so that concurrent changes keep each other. With `None`,
    /// the stream stays as it is. The inner error is that of `decide`.
    pub async fn change_topic<E>(
        self,
        name: &str,
        owner: &str,
        decide: impl Fn(&StreamEntry) -> Result<Option<(StreamSpec, TopicExtras)>, E>,
    ) -> Result<Result<PutOutcome, E>, CatalogueError> {
        let changed = self.context.catalogue.change(|next| {
            let entry = next.streams().get(name).ok_or(ChangeError::NotFound)?;
            let (spec, extras) = match decide(entry) {
                Ok(Some(change)) => change,
                Ok(None) => return Ok(Ok(PutOutcome::Same)),
                Err(refusal) => return Ok(Err(refusal)),
            };
            let incarnation = entry.incarnation.clone();
            let put = PutStream {
                name,
                owner,
                expected_version: None,
                spec,
                incarnation: &incarnation,
                now_ms: entry.created_at_ms,
            };
            next.put_topic(put, &extras, &[]).map(Ok)
        });
        Ok(changed.await?.0)
    }

    /// Removes a stream, and ends its publishers and subscriptions.
    pub async fn delete(
        self,
        name: &str,
        owner: &str,
        expected_version: Option<u64>,
        unowned: Unowned,
    ) -> Result<Arc<Catalogue>, CatalogueError> {
        let deleted = self.context.catalogue.change(|next| {
            let has_no_owner = next
                .streams()
                .get(name)
                .is_some_and(|entry| entry.owner.is_none());
            if has_no_owner && unowned == Unowned::Keep {
                let owner = "nobody".to_owned();
                return Err(ChangeError::OwnedByAnother { owner });
            }
            next.delete_stream(name, owner, expected_version)
        });
        Ok(deleted.await?.1)
    }

    /// Removes the owner of a stream, and keeps the stream.
    pub async fn release(
        self,
        name: &str,
        owner: &str,
        expected_version: Option<u64>,
    ) -> Result<Arc<Catalogue>, CatalogueError> {
        let release = |next: &mut Catalogue| next.release_owner(name, owner, expected_version);
        Ok(self.context.catalogue.change(release).await?.1)
    }

    /// Refuses to lower the `maxBytes` of a team's stream below what a shard holds.
    pub async fn check_max_bytes(
        self,
        catalogue: &Catalogue,
        name: &str,
        spec: &StreamSpec,
    ) -> Result<(), SpecError> {
        max_bytes::check(self.context, catalogue, name, spec).await
    }
}

fn expects_peers(context: &BrokerContext) -> bool {
    context.cluster.as_deref().is_some_and(Cluster::expects_peers)
}

/// Makes the change in `next`. The brokers that are `away` get no new shards.
fn apply<'a>(
    next: &mut Catalogue,
    mut put: PutStream<'a>,
    mode: PutMode<'a>,
    away: &[u64],
) -> Result<PutOutcome, ChangeError> {
    match mode {
        PutMode::CreateOrChange {
            expected_revision,
            groups,
            ..
        } => {
            if expected_revision.is_some_and(|expected| expected == revision(next, put.name)) {
                put.expected_version = None;
            }
            let PutStream {
                name, owner, now_ms, ..
            } = put;
            let outcome = next.put_stream_avoiding(put, away)?;
            if outcome == PutOutcome::Created {
                next.declare_groups_of_owner(name, owner, groups, now_ms * 1_000_000)?;
                for group in groups.keys() {
                    next.record_unused_name(name, group);
                }
            }
            Ok(outcome)
        }
        PutMode::Grow => {
            let entry = next.streams().get(put.name).ok_or(ChangeError::NotFound)?;
            put.spec = StreamSpec {
                shards: put.spec.shards,
                ..entry.requested_spec()
            };
            next.put_stream_avoiding(put, away)
        }
        PutMode::Create | PutMode::CreateTopic(_) if next.streams().contains_key(put.name) => {
            Ok(PutOutcome::Same)
        }
        PutMode::Create => next.put_stream_avoiding(put, away),
        PutMode::CreateTopic(extras) => next.put_topic(put, extras, away),
        PutMode::CreateOrDurable(name) => apply(next, put.clone(), PutMode::Create, away).or_else(|_| {
            put.name = name;
            put.spec.class = StreamClass::Durable;
            apply(next, put, PutMode::Create, away)
        }),
        PutMode::Restore {
            incarnation,
            default_retention_bytes,
            epochs,
            growths,
        } => {
            put.incarnation = incarnation;
            let begin = BeginRestore {
                put,
                default_retention_bytes,
                epochs,
                growths,
            };
            next.begin_restore(begin, away).map(|()| PutOutcome::Created)
        }
    }
}

/// What [`StreamManager::delete`] does with a stream that has no owner. Such a stream was kept on purpose when its FelixStream was deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unowned {
    /// It is deleted like any other.
    Delete,
    /// The deletion is refused.
    Keep,
}

/// A text that changes when the stream is created, deleted, or gets another owner or spec. It is not stored, so another release may
/// compute it differently.
pub fn revision(catalogue: &Catalogue, name: &str) -> String {
    let Some(entry) = catalogue.streams().get(name) else {
        return felix_admin::NO_REVISION.to_owned();
    };
    let state = serde_json::json!([
        entry.incarnation,
        entry.owner,
        entry.spec,
        entry.default_retention_bytes
    ]);
    let mut hasher = DefaultHasher::new();
    hasher.write(state.to_string().as_bytes());
    format!("{:016x}", hasher.finish())
}
