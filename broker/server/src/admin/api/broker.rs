//! `GET /api/v1/broker`: this broker's identity, version, socket buffers and the health of its logs. `GET /api/v1/room`: what all brokers
//! have free.

use axum::{Json, extract::State, http::header, response::IntoResponse};
use felix_admin::Room;
use jiff::{Timestamp, fmt::rfc2822::DateTimePrinter};

use super::{Api, ApiError, limits};

pub(super) async fn show(State(Api { node, broker, .. }): State<Api>) -> impl IntoResponse {
    let mut info = node.describe();
    info.limits = Some(limits::describe(&broker.catalogue().current()));
    // Backups take their time from this header. The HTTP library's own `Date` header stands still after the clock was set back.
    let now = Timestamp::from_nanosecond(broker.clock().now().0.into()).unwrap_or_default();
    let date = DateTimePrinter::new().timestamp_to_rfc9110_string(&now);
    ([(header::DATE, date.unwrap_or_default())], Json(info))
}

pub(super) async fn room(State(api): State<Api>) -> Result<Json<Room>, ApiError> {
    Ok(Json(api.node.least_room(&*api.front_ends).await?))
}
