//! Decodes and encodes text files in the encodings that common editors use.

/// Why a file cannot be decoded as text. Each message includes the fix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    #[error("line {0} is not valid UTF-8: save the file as UTF-8")]
    Line(usize),
    #[error("the file is UTF-16 without a byte order mark: save it as UTF-8")]
    Unmarked,
    #[error("the file contains invalid UTF-16: save it as UTF-8")]
    Damaged,
}

impl From<NotText> for std::io::Error {
    fn from(why: NotText) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, why)
    }
}

/// Decodes UTF-8 with or without a byte order mark, or UTF-16 with one, as Windows editors and PowerShell write it. The
/// result does not include the mark.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let utf16 = |units: &[u8], read: fn([u8; 2]) -> u16| {
        let (pairs, rest) = units.as_chunks::<2>();
        let text = String::from_utf16(&pairs.iter().copied().map(read).collect::<Vec<_>>());
        match text {
            Ok(text) if rest.is_empty() => Ok(text),
            _ => Err(NotText::Damaged),
        }
    };
    let text = match bytes {
        [0xff, 0xfe, units @ ..] => utf16(units, u16::from_le_bytes)?,
        [0xfe, 0xff, units @ ..] => utf16(units, u16::from_be_bytes)?,
        _ => {
            let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
            let text = std::str::from_utf8(bytes).map_err(|error| {
                let before = bytes.get(..error.valid_up_to()).unwrap_or_default();
                let line = 1 + before.iter().filter(|byte| **byte == b'\n').count();
                if bytes.contains(&0) {
                    NotText::Unmarked
                } else {
                    NotText::Line(line)
                }
            })?;
            text.to_owned()
        }
    };
    if text.contains('\0') {
        Err(NotText::Unmarked)
    } else {
        Ok(text)
    }
}

/// Encodes `text` with the same encoding and byte order mark as `file`. This is the inverse of [`decode`].
#[must_use]
pub fn encode_like(file: &[u8], text: &str) -> Vec<u8> {
    let marked = format!("\u{feff}{text}");
    match file {
        [0xff, 0xfe, ..] => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        [0xfe, 0xff, ..] => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        [0xef, 0xbb, 0xbf, ..] => marked.into_bytes(),
        _ => text.as_bytes().to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_encoding_with_its_mark_is_read() {
        let text = "stack: größe\r\n";
        let units = |mark: [u8; 2], write: fn(u16) -> [u8; 2]| {
            let units = text.encode_utf16().flat_map(write);
            mark.into_iter().chain(units).collect::<Vec<u8>>()
        };
        for bytes in [
            text.as_bytes().to_vec(),
            format!("\u{feff}{text}").into_bytes(),
            units([0xff, 0xfe], u16::to_le_bytes),
            units([0xfe, 0xff], u16::to_be_bytes),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(text));
            assert_eq!(encode_like(&bytes, text), bytes);
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn what_is_no_text_says_why() {
        for (bytes, why) in [
            (&b"a: 1\nb: gr\xf6\xdfe\n"[..], NotText::Line(2)),
            (b"a\0:\0 \0", NotText::Unmarked),
            (b"a\0\xf6\0", NotText::Unmarked),
            (b"\xff\xfea", NotText::Damaged),
            (b"\xff\xfe\x00\xd8", NotText::Damaged),
            // UTF-32.
            (b"\xff\xfe\0\0a\0\0\0", NotText::Unmarked),
        ] {
            assert_eq!(decode(bytes), Err(why), "{bytes:?}");
        }
    }
}
