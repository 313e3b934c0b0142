//! The output of a run: `report.json` (everything, including raw histograms), `report.txt` (the
//! table) and `report.html` (the table and plots, self-contained).

mod files;
mod html;
mod plots;
mod table;

pub use files::{Conditions, write};
pub use table::{number, text};
