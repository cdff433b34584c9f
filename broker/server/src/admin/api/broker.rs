//! `GET /api/v1/broker`: this broker's identity, version, socket buffers and the health of its logs.

use axum::{Json, extract::State, http::header, response::IntoResponse};
use jiff::{Timestamp, fmt::rfc2822::DateTimePrinter};

use super::Api;

pub(super) async fn show(State(Api { node, broker, .. }): State<Api>) -> impl IntoResponse {
    let info = Json(node.describe());
    // Backups take their time from this header. The HTTP library's own `Date` header stands still after the clock was set back.
    let now = Timestamp::from_nanosecond(broker.clock().now().0.into()).unwrap_or_default();
    let date = DateTimePrinter::new().timestamp_to_rfc9110_string(&now);
    ([(header::DATE, date.unwrap_or_default())], info)
}
