//! The period in which a certificate is valid (RFC 5280, section 4.1.2.5).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use collective_protocols::fitness::Fault;
use humantime::format_rfc3339_seconds;
use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Result, BERReader, Tag};

/// How long before the end a certificate is reported at most, like an API token.
const WARN_BEFORE_MAX: Duration = Duration::from_hours(14 * 24);

pub(super) struct Validity {
    begins: SystemTime,
    ends: SystemTime,
}

impl Validity {
    /// Reads it from a certificate in DER format.
    pub(super) fn of(certificate: &[u8]) -> ASN1Result<Self> {
        let signed = field(certificate, 0)?;
        // The serial number, the signature algorithm and the issuer come first.
        yasna::parse_der(&field(&signed, 3)?, |validity| {
            validity
                .read_sequence(|times| Ok(Self { begins: read_time(times.next())?, ends: read_time(times.next())? }))
        })
    }

    /// Returns the fault that the certificate has at a time, with its detail.
    pub(super) fn fault_at(&self, now: SystemTime) -> Option<(Fault, String)> {
        let end = format_rfc3339_seconds(self.ends);
        if now > self.ends {
            Some((Fault::CertificateUnusable, format!("it expired at {end}")))
        } else if now < self.begins {
            Some((
                Fault::CertificateUnusable,
                format!(
                    "it is not valid before {}, unless this member's clock is wrong",
                    format_rfc3339_seconds(self.begins)
                ),
            ))
        } else if now + self.warn_before() > self.ends {
            Some((Fault::CertificateExpiring, format!("it is valid until {end}")))
        } else {
            None
        }
    }

    /// ACME clients renew when a third of the lifetime is left, so the last fifth shows that a renewal has failed.
    fn warn_before(&self) -> Duration {
        let lifetime = self.ends.duration_since(self.begins).unwrap_or_default();
        WARN_BEFORE_MAX.min(lifetime / 5)
    }
}

/// Returns one field of a sequence. The optional version at its start is not counted.
fn field(sequence: &[u8], index: usize) -> ASN1Result<Vec<u8>> {
    yasna::parse_der(sequence, |sequence| {
        sequence.read_sequence(|fields| {
            fields.read_optional(|version| version.read_tagged(Tag::context(0), |version| version.read_der()))?;
            for _ in 0..index {
                fields.next().read_der()?;
            }
            let wanted = fields.next().read_der()?;
            while fields.read_optional(|rest| rest.read_der())?.is_some() {}
            Ok(wanted)
        })
    })
}

fn read_time(reader: BERReader<'_, '_>) -> ASN1Result<SystemTime> {
    let seconds = if reader.lookahead_tag()? == TAG_UTCTIME {
        reader.read_utctime()?.datetime().unix_timestamp()
    } else {
        reader.read_generalized_time()?.datetime().unix_timestamp()
    };
    Ok(UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: Duration = Duration::from_hours(1);

    #[test]
    fn a_certificate_is_reported_in_the_last_fifth_of_its_lifetime_but_for_at_most_two_weeks() {
        for (lifetime_hours, age_hours, expected) in [
            (5, 0, None),
            (160, 0, None),
            (160, 128, None),
            (160, 129, Some(Fault::CertificateExpiring)),
            (160, 161, Some(Fault::CertificateUnusable)),
            (90 * 24, 76 * 24, None),
            (90 * 24, 76 * 24 + 1, Some(Fault::CertificateExpiring)),
        ] {
            let validity = Validity { begins: UNIX_EPOCH, ends: UNIX_EPOCH + HOUR * lifetime_hours };
            let fault = validity.fault_at(UNIX_EPOCH + HOUR * age_hours).map(|(fault, _)| fault);
            assert_eq!(fault, expected, "{age_hours} of {lifetime_hours} hours");
        }
    }
}
