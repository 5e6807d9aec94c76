//! Converts a raw sensor reading to a value with a unit (IPMI 2.0, section 36.3).

/// The units, by their numbers.
#[rustfmt::skip]
const UNITS: [&str; 93] = [
    "", "degrees C", "degrees F", "degrees K", "V", "A", "W", "J", "C", "VA",
    "nits", "lm", "lx", "cd", "kPa", "psi", "N", "CFM", "RPM", "Hz",
    "microseconds", "ms", "s", "minutes", "hours", "days", "weeks", "mil", "inches", "feet",
    "cubic inches", "cubic feet", "mm", "cm", "m", "cubic cm", "cubic m", "liters", "fluid ounces", "radians",
    "steradians", "revolutions", "cycles", "gravities", "ounces", "pounds", "ft-lb", "oz-in", "gauss", "gilberts",
    "H", "mH", "F", "microfarads", "ohms", "siemens", "mol", "Bq", "ppm", "",
    "dB", "dBA", "dBC", "Gy", "Sv", "K of colour", "bits", "kbit", "Mbit", "Gbit",
    "bytes", "kB", "MB", "GB", "words", "double words", "quad words", "lines", "hits", "misses",
    "retries", "resets", "overruns", "underruns", "collisions", "packets", "messages", "characters", "errors",
    "correctable errors", "uncorrectable errors", "fatal errors", "g",
];
const RATES: [&str; 7] = ["", "/microsecond", "/ms", "/s", "/minute", "/hour", "/day"];

/// The linearization codes of non-linear sensors, whose conversion factors depend on the reading.
const NONLINEAR: std::ops::RangeInclusive<u8> = 0x70..=0x7f;

/// A sensor's conversion formula: a linear function, followed by a linearization function.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Scale {
    /// Whether the byte has no sign (0), or is in ones' (1) or two's complement (2).
    format: u8,
    curve: u8,
    factors: [u8; 6],
    pub(super) unit: String,
}

impl Scale {
    /// Parses the bytes of an SDR from the units to the exponents. Returns `None` if the sensor has no analog reading.
    pub(super) fn read(bytes: [u8; 10]) -> Option<Self> {
        let [form, base, modifier, curve, factors @ ..] = bytes;
        let format = form >> 6;
        (format != 3).then(|| Self { format, curve: curve & 0x7f, factors, unit: unit(form, base, modifier) })
    }

    /// Returns whether the BMC has to be asked for the factors of each reading.
    pub(super) fn is_nonlinear(&self) -> bool {
        NONLINEAR.contains(&self.curve)
    }

    /// Returns the scale for one reading, with the factors that the BMC gave for it.
    pub(super) fn with(&self, factors: [u8; 6]) -> Self {
        Self { curve: 0, factors, ..self.clone() }
    }

    /// Converts a raw reading. Returns `None` if the result is undefined, as for 1/0.
    pub(super) fn value(&self, raw: u8) -> Option<f64> {
        let raw = match self.format {
            0 => f64::from(raw),
            1 => f64::from(raw.cast_signed()) + f64::from(raw >> 7),
            _ => f64::from(raw.cast_signed()),
        };
        let [factor, factor_high, offset, offset_high, _, exponents] = self.factors;
        let ten_bits = |low: u8, high: u8| f64::from(i16::from(high.cast_signed() >> 6) << 8 | i16::from(low));
        let power = |high_bits: u8| 10_f64.powi((high_bits.cast_signed() >> 4).into());
        let offset = ten_bits(offset, offset_high) * power(exponents << 4);
        let line = (ten_bits(factor, factor_high) * raw + offset) * power(exponents);
        let value = match self.curve {
            0 => line,
            1 => line.ln(),
            2 => line.log10(),
            3 => line.log2(),
            4 => line.exp(),
            5 => 10_f64.powf(line),
            6 => line.exp2(),
            7 => line.recip(),
            8 => line.powi(2),
            9 => line.powi(3),
            10 => line.sqrt(),
            11 => line.cbrt(),
            _ => return None,
        };
        value.is_finite().then_some(value)
    }
}

fn unit(form: u8, base: u8, modifier: u8) -> String {
    let name = |number: u8| UNITS.get(usize::from(number)).copied().unwrap_or_default();
    let unit = match (name(base), form >> 1 & 3, name(modifier)) {
        (base, _, "") => base.to_owned(),
        ("W", 2, "hours") => "Wh".to_owned(),
        (base, 1, modifier) => format!("{base}/{modifier}"),
        (base, 2, modifier) => format!("{base}*{modifier}"),
        (base, ..) => base.to_owned(),
    };
    let percent = if form & 1 == 1 { "% " } else { "" };
    let rate = RATES.get(usize::from(form >> 3 & 7)).copied().unwrap_or_default();
    // Firmware often adds "per minute" to a unit that is already a rate.
    format!("{percent}{unit}{}", if unit == "RPM" { "" } else { rate }).trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compound_units_are_formatted() {
        for (bytes, expected) in [
            ((0x00, 18, 0), "RPM"),
            ((0x20, 18, 0), "RPM"),
            ((0x01, 0, 0), "%"),
            ((0x18, 85, 0), "packets/s"),
            ((0x02, 37, 23), "liters/minutes"),
            ((0x04, 6, 24), "Wh"),
            ((0x00, 92, 24), "g"),
            ((0x00, 200, 0), ""),
        ] {
            assert_eq!(unit(bytes.0, bytes.1, bytes.2), expected);
        }
    }

    #[test]
    fn a_raw_reading_with_an_undefined_conversion_has_no_value() {
        let scale = |curve| Scale::read([0, 18, 0, curve, 1, 0, 0, 0, 0, 0]).expect("it has numbers");
        assert_eq!((scale(7).value(4), scale(7).value(0), scale(0x70).value(4)), (Some(0.25), None, None));
        assert_eq!(scale(0x70).with([3, 0, 0, 0, 0, 0]).value(4), Some(12.0));
        assert_eq!([7, 0x6f, 0x70, 0x7f].map(|curve| scale(curve).is_nonlinear()), [false, false, true, true]);
    }
}
