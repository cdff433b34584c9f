//! What `kubectl felix` sends to the standard input of `felix relay`: frames of a length (`u32`, big-endian) and that many bytes.
//!
//! The first frame is the [`Request`] in JSON, which keeps values out of the API server's audit log. Chunks of input follow, and an
//! empty frame at its end. When standard input closes, the command stops: `kubectl exec` forwards no signals, and a broken
//! connection must not look like the end of the input.
//!
//! For `tail --name` and `--group`, each further frame holds the number of bytes that the plugin has printed so far (`u64`, big-endian). The pod
//! commits or acknowledges only those: what is still on its way through `kubectl exec` may never be printed.
//!
//! After a success, the pod writes a last line to standard error, with the number of bytes that it has written to standard output.
//! `kubectl exec` also exits with 0 when the kubelet restarts, and that line can overtake the output.

use std::io::{self, Read};

use crate::{command::Request, escape, exit::Failure, input::Input, output, stop::Stop};

/// Maximum size of a frame. The longest command line fits, as JSON.
const MAX_FRAME_BYTES: usize = 16 << 20;

/// The words around the number in the line of a success. It begins like kubectl's own line about a failure, so that the plugin of 0.7.0
/// does not show it.
const SUCCESS: (&str, &str) = ("command terminated with exit code 0 after ", " bytes of output");

/// Tells the plugin that the command has succeeded.
pub(crate) fn report_success() {
    felix_logging::eprintln!("{}{}{}", SUCCESS.0, output::written_bytes(), SUCCESS.1);
}

/// The bytes of output, if this is the whole line of [`report_success`].
pub(crate) fn parse_success(line: &str) -> Option<u64> {
    line.strip_prefix(SUCCESS.0)?
        .strip_suffix(SUCCESS.1)?
        .parse()
        .ok()
}

pub(crate) fn frame(body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).unwrap_or(u32::MAX);
    [&length.to_be_bytes(), body].concat()
}

pub(crate) fn first_frame(request: &Request) -> Vec<u8> {
    frame(escape::json_line(request).as_bytes())
}

/// Reads the request from standard input, and begins to read what follows it.
pub(crate) fn receive(stop: Stop) -> Result<(Request, Input), Failure> {
    let request = read_frame().and_then(|frame| Ok(serde_json::from_slice(&frame)?));
    let request = request.map_err(|error| {
        let version = env!("CARGO_PKG_VERSION");
        Failure::permanent(format!(
            "felix in the pod cannot read the command ({error}); use kubectl felix {version}"
        ))
    })?;
    let input = Input::from_fn(move || read_frame().inspect_err(|_| stop.request()).ok().map(Ok));
    Ok((request, input))
}

/// Waits until the plugin has printed this many bytes.
pub(crate) async fn until_printed(input: &mut Input, bytes: u64, stop: &Stop) -> Result<(), Failure> {
    loop {
        let frame = input.next(stop).await?.unwrap_or_default();
        let printed = frame.try_into().map_err(|_| Failure::interrupted())?;
        if u64::from_be_bytes(printed) >= bytes {
            return Ok(());
        }
    }
}

fn read_frame() -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    io::stdin().read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > MAX_FRAME_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut body = vec![0; length];
    io::stdin().read_exact(&mut body)?;
    Ok(body)
}
