//! The formats of a report. Each turns the model into text, and escapes it in its own way. Pure.

pub(super) mod csv;
pub(super) mod html;
pub(super) mod markdown;
pub(super) mod svg;
