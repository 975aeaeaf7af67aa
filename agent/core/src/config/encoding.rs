//! Turns the bytes of a user's file into text: UTF-8 with or without a byte order mark, or UTF-16 with one, as Windows
//! editors and PowerShell write it. The text does not include the mark.

use encoding_rs::UTF_8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}: save the file as UTF-8")]
pub struct NotText {
    pub line: usize,
    encoding: &'static str,
}

impl From<NotText> for std::io::Error {
    fn from(why: NotText) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, why)
    }
}

pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, encoding, has_errors) = UTF_8.decode(bytes);
    if !has_errors {
        return Ok(text.into_owned());
    }
    let valid = text
        .chars()
        .take_while(|character| *character != char::REPLACEMENT_CHARACTER);
    Err(NotText {
        line: 1 + valid.filter(|character| *character == '\n').count(),
        encoding: encoding.name(),
    })
}

/// Replaces invalid bytes with U+FFFD. This is for the formats of other programs, which allow any bytes in comments.
pub fn decode_lossy(bytes: &[u8]) -> String {
    UTF_8.decode(bytes).0.into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_encoding_with_its_mark_is_read() {
        let text = "stack: größe\r\n";
        let marked = format!("\u{feff}{text}");
        for bytes in [
            text.as_bytes().to_vec(),
            marked.as_bytes().to_vec(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
            assert_eq!(decode_lossy(&bytes), text);
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn invalid_bytes_are_refused_with_their_line() {
        for (bytes, why) in [
            (&b"a: 1\nb: gr\xf6\xdfe\n"[..], "line 2 is not valid UTF-8:"),
            (b"\xff\xfea", "line 1 is not valid UTF-16LE:"),
            (b"\xfe\xff\0\n\xd8\0", "line 2 is not valid UTF-16BE:"),
        ] {
            let error = decode(bytes).unwrap_err().to_string();
            assert!(error.starts_with(why), "{error}");
        }
        assert_eq!(decode_lossy(b"# \xf6\na"), "# \u{fffd}\na");
    }
}
