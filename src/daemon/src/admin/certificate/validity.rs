//! The period in which a certificate is valid (RFC 5280, section 4.1.2.5).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use collective_protocols::fitness::Fault;
use humantime::format_rfc3339_seconds;
use yasna::tags::TAG_UTCTIME;
use yasna::{ASN1Result, BERReader, Tag};

/// How long before the end a certificate is reported, like an API token.
const WARN_BEFORE: Duration = Duration::from_secs(14 * 86_400);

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
                format!("it is not valid before {}", format_rfc3339_seconds(self.begins)),
            ))
        } else if now + WARN_BEFORE > self.ends {
            Some((Fault::CertificateExpiring, format!("it is valid until {end}")))
        } else {
            None
        }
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
