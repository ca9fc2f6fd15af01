//! Reads birthdays and anniversaries as programs and spreadsheets write them.

/// Apple's programs write this year for a date without one.
pub(super) const NO_YEAR: u16 = 1604;
/// Outlook writes this year for no date.
const NO_DATE: u16 = 4501;

/// The order in a date with slashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Order {
    DayFirst,
    #[default]
    MonthFirst,
}

/// The content of a cell.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Date {
    /// As `1980-04-12`, with [`NO_YEAR`] if it has no year.
    Valid(String),
    /// The same for a year of two digits, which is left out.
    WithoutCentury(String),
    /// What programs write for no date.
    Empty,
    Invalid,
}

impl Date {
    pub(super) fn read(text: &str, order: Order) -> Self {
        let text = text.replace(". ", ".");
        let text = text.split([' ', 'T']).next().unwrap_or_default();
        let parts: Vec<_> = text.trim_start_matches("--").trim_end_matches('.').split(['-', '.', '/']).collect();
        if !parts.iter().all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit())) {
            return Self::Invalid;
        }
        let is_day_first = text.contains('.') || (order == Order::DayFirst && !text.starts_with("--"));
        match parts[..] {
            [all] if all.len() == 8 => Self::of(&all[..4], &all[4..6], &all[6..]),
            [all] if all.len() == 4 && text.starts_with("--") => Self::of("", &all[..2], &all[2..]),
            [year, month, day] if year.len() == 4 => Self::of(year, month, day),
            [day, month, year] if is_day_first => Self::of(year, month, day),
            [month, day, year] => Self::of(year, month, day),
            [day, month] if is_day_first => Self::of("", month, day),
            [month, day] => Self::of("", month, day),
            [] | [_] | [_, _, _, _, ..] => Self::Invalid,
        }
    }

    /// From its numbers; the year may be empty.
    pub(super) fn of(year: &str, month: &str, day: &str) -> Self {
        let number = if year.is_empty() { Ok(0) } else { year.parse::<u16>() };
        let (Ok(number), Ok(month), Ok(day)) = (number, month.parse::<i8>(), day.parse::<i8>()) else {
            return Self::Invalid;
        };
        if number == NO_DATE || (number == 0 && month == 0 && day == 0) {
            return Self::Empty;
        }
        let has_century = number >= 1000;
        let full = if has_century { number } else { NO_YEAR };
        match i16::try_from(full).ok().and_then(|full| jiff::civil::Date::new(full, month, day).ok()) {
            Some(date) if has_century || ["", "0000"].contains(&year) => Self::Valid(date.to_string()),
            Some(date) => Self::WithoutCentury(date.to_string()),
            None => Self::Invalid,
        }
    }
}

/// What the dates of a file show about its order.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    day_first: usize,
    month_first: usize,
    /// The first date that differs with the order, with its line.
    pub(super) ambiguous: Option<(usize, String)>,
}

impl Evidence {
    pub(super) fn add(&mut self, line: usize, text: &str) {
        match [Order::DayFirst, Order::MonthFirst].map(|order| Date::read(text, order)) {
            [one, other] if one == other => {}
            [_, Date::Invalid] => self.day_first += 1,
            [Date::Invalid, _] => self.month_first += 1,
            [_, _] => {
                self.ambiguous.get_or_insert_with(|| (line, text.to_owned()));
            }
        }
    }

    /// `None` if the dates do not decide it.
    pub(super) fn order(&self) -> Option<Order> {
        match self.day_first.cmp(&self.month_first) {
            std::cmp::Ordering::Greater => Some(Order::DayFirst),
            std::cmp::Ordering::Less => Some(Order::MonthFirst),
            std::cmp::Ordering::Equal => None,
        }
    }
}
