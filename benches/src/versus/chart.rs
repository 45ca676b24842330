//! Draws ratios of rates as bars, in SVG.

use std::fmt;

use crate::versus::spread::Spread;

const LABEL_WIDTH: f64 = 290.0;
const BAR_WIDTH_MAX: f64 = 380.0;
const ROW_HEIGHT: usize = 28;

#[derive(Debug)]
pub(super) struct Bar<'a> {
    pub(super) label: &'a str,
    pub(super) ratio: Spread,
}

#[derive(Debug)]
pub(super) struct Chart<'a>(pub(super) Vec<Bar<'a>>);

impl fmt::Display for Chart<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scale = BAR_WIDTH_MAX / self.0.iter().map(|bar| bar.ratio.greatest).fold(1.0, f64::max);
        let height = (self.0.len() + 2) * ROW_HEIGHT;
        writeln!(f, r#"<svg xmlns="http://www.w3.org/2000/svg" width="690" height="{height}">"#)?;
        writeln!(f, r#"<rect width="100%" height="100%" fill="white"/>"#)?;
        writeln!(f, r#"<g font-family="sans-serif" font-size="13" transform="translate({LABEL_WIDTH})">"#)?;
        for (row, Bar { label, ratio }) in (2..).zip(&self.0) {
            let Spread { median, least, greatest } = ratio;
            let y = row * ROW_HEIGHT;
            writeln!(f, r#"<text x="-8" y="{y}" dy="4" text-anchor="end">{label}: {median:.2}</text>"#)?;
            writeln!(f, r#"<path d="M0 {y}H{:.0}" stroke="skyblue" stroke-width="18"/>"#, median * scale)?;
            writeln!(f, r#"<path d="M{:.0} {y}H{:.0}" stroke="black"/>"#, least * scale, greatest * scale)?;
        }
        writeln!(f, r#"<text x="{scale:.0}" y="24" text-anchor="middle">Kafka without syncs</text>"#)?;
        writeln!(f, r#"<path d="M{scale:.0} 32V{height}" stroke="gray" stroke-dasharray="4"/></g></svg>"#)
    }
}
