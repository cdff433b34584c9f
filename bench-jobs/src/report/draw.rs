//! Draws charts as SVG, for the page and for files of their own. Positions are percentages of the plot, so a chart stretches to any
//! width while its text keeps its size. Pure.

pub(super) mod axes;
pub(super) mod bars;
pub(super) mod lines;

/// The colours as CSS variables: first the light ones, then the dark.
pub(super) const PALETTE: &str = include_str!("draw/palette.css");

/// Strokes and fills of all charts, in those colours.
pub(super) const STYLE: &str = include_str!("draw/chart.css");

/// Colours of the palette.
const COLOURS: usize = 8;

/// Mean width of a letter of a chart's 12 px text, in pixels, with room for wide fonts.
pub(super) const LETTER_PIXELS: f64 = 7.2;

/// The width that a text needs at most, in pixels.
pub(super) fn width_of(text: &str) -> f64 {
    text.chars().count() as f64 * LETTER_PIXELS
}

/// The CSS class of a colour.
fn colour_class(colour: usize) -> String {
    format!("c{}", colour % COLOURS)
}

/// Escapes the content of an element. XML has no way to write control characters, so they become spaces.
pub(super) fn escape(text: &str) -> String {
    maud::html! { (text.replace(char::is_control, " ")) }.into_string()
}
