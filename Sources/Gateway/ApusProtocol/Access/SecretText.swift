import ApusBase

/// Decodes a token or a key as editors and shells save it. Nodes and commands share it, so that they read
/// the same secret from one file.
package enum SecretText {
    /// Returns the secret in a file, or nil if the file is not text.
    package static func decode(_ bytes: some Sequence<UInt8>) -> String? {
        UserText.decode(Array(bytes)).map(trimmed)
    }

    /// Removes the white space and the byte order mark around a secret.
    package static func trimmed(_ text: String) -> String {
        var scalars: Substring.UnicodeScalarView = text[...].unicodeScalars.drop(while: isPadding)
        while let last = scalars.last, isPadding(last) {
            scalars.removeLast()
        }
        return String(scalars)
    }

    private static func isPadding(_ scalar: Unicode.Scalar) -> Bool {
        let byteOrderMark: Unicode.Scalar = "\u{FEFF}"
        let zeroWidthSpace: Unicode.Scalar = "\u{200B}"
        return scalar.properties.isWhitespace || scalar == byteOrderMark || scalar == zeroWidthSpace
    }
}
