//! A small self-contained SVG image. It has its own background, so it is legible on any page, and
//! it follows the reader's light or dark preference.

use std::fmt::Write as _;

pub const WIDTH: f64 = 760.0;
pub const MARGIN: f64 = 16.0;

/// Classes set `color`; shapes use it through `currentColor`. Blue and orange remain distinct with
/// the common colour vision deficiencies.
const STYLE: &str = "text{font:12px system-ui,sans-serif;fill:currentColor}\
    rect{fill:currentColor}path{fill:none;stroke:currentColor}.title{font-weight:600;font-size:13px}\
    .middle{text-anchor:middle}.end{text-anchor:end}.series{stroke-width:2;stroke-linejoin:round}\
    .dashed{stroke-dasharray:5 3}\
    svg{color:#1f2328}.page{color:#fff}.grid{color:#dde1e6}.muted{color:#59636e}.host{color:#aab2bb}\
    .millrace{color:#0b62c4}.kafka{color:#c2570c}\
    @media(prefers-color-scheme:dark){svg{color:#e6edf3}.page{color:#0d1117}.grid{color:#30363d}\
    .muted{color:#9aa4af}.host{color:#59636e}.millrace{color:#58a6ff}.kafka{color:#f0883e}}";

const FOOTER: [&str; 2] = [
    "Neither syncs: Millrace with memory durability, Kafka with its defaults.",
    "Both sync: Millrace with its default, disk durability, Kafka with flush.messages=1.",
];

#[derive(Default)]
pub struct Svg {
    body: String,
}

impl Svg {
    pub fn text(&mut self, (x, y): (f64, f64), class: &str, text: &str) {
        let text = escape(text);
        let _ = writeln!(self.body, r#"<text x="{x:.0}" y="{y:.0}" class="{class}">{text}</text>"#);
    }

    pub fn line(&mut self, points: &[(f64, f64)], class: &str) {
        let points: Vec<String> = points.iter().map(|(x, y)| format!("{x:.1} {y:.1}")).collect();
        let _ = writeln!(self.body, r#"<path d="M{}" class="{class}"/>"#, points.join("L"));
    }

    pub fn bar(&mut self, (x, y): (f64, f64), (width, height): (f64, f64), class: &str) {
        let size = format!(r#"width="{width:.1}" height="{height:.0}""#);
        let _ = writeln!(self.body, r#"<rect x="{x:.0}" y="{y:.0}" {size} class="{class}"/>"#);
    }

    /// Adds the conditions below `bottom`, and returns the document.
    pub fn finish(
        mut self,
        title: &str,
        bottom: f64,
        note: Option<&str>,
        is_quick: bool,
    ) -> String {
        let quick = is_quick.then_some("Quick check, not a measurement.");
        let mut y = bottom + 4.0;
        for line in FOOTER.into_iter().chain(note).chain(quick) {
            y += 16.0;
            self.text((MARGIN, y), "muted", line);
        }
        let (height, body) = (y + MARGIN, self.body);
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height:.0}\" \
             viewBox=\"0 0 {WIDTH} {height:.0}\" role=\"img\">\n<title>{title}</title>\n\
             <style>{STYLE}</style>\n<rect width=\"100%\" height=\"100%\" rx=\"6\" class=\"page\"/>\n\
             {body}</svg>\n"
        )
    }
}

pub fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;")
}
