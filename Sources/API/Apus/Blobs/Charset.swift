import Foundation

/// Decodes text in the character set that its sender declared.
enum Charset {
    /// The values of `String.Encoding` by their names, without punctuation. As in browsers, Latin-1 means
    /// Windows-1252, and the Chinese and Korean names mean the largest set of their family. A value above
    /// 0x8000_0000 is a Core Foundation encoding.
    private static let encodings: [String: UInt] = [
        "iso88591": 12, "latin1": 12, "windows1252": 12, "cp1252": 12, "iso88592": 9, "iso88595": 0x8000_0205,
        "iso88596": 0x8000_0206, "iso88597": 0x8000_0207, "iso88598": 0x8000_0208, "iso88598i": 0x8000_0208,
        "iso88599": 14, "iso885913": 0x8000_020D, "iso885915": 0x8000_020F, "windows874": 0x8000_041D,
        "windows1250": 15, "windows1251": 11, "windows1253": 13, "windows1254": 14,
        "windows1255": 0x8000_0505, "windows1256": 0x8000_0506, "windows1257": 0x8000_0507,
        "windows1258": 0x8000_0508, "koi8r": 0x8000_0A02, "koi8u": 0x8000_0A08, "shiftjis": 8,
        "iso2022jp": 21, "gb2312": 0x8000_0632, "gbk": 0x8000_0632, "gb18030": 0x8000_0632,
        "big5": 0x8000_0A03, "euckr": 0x8000_0422, "ksc56011987": 0x8000_0422, "utf16": 10,
        "utf16le": 0x9400_0100, "utf16be": 0x9000_0100,
    ]

    /// Returns the text, or `nil` if the bytes are invalid in the character set or the set is not supported.
    /// The default is UTF-8.
    static func decode(_ bytes: [UInt8], as charset: String?) -> String? {
        let name: String = charset?.lowercased().filter { $0.isLetter || $0.isNumber } ?? ""
        if ["", "utf8", "usascii", "ascii"].contains(name) {
            return String(validating: bytes, as: UTF8.self)
        }
        // Printable ASCII needs no converter. UTF-16 and UTF-7 are the exceptions.
        if !name.hasPrefix("utf"), bytes.allSatisfy({ $0 < 0x80 && $0 != 0x1B }) {
            return String(decoding: bytes, as: UTF8.self)
        }
        return encodings[name].flatMap { String(bytes: bytes, encoding: String.Encoding(rawValue: $0)) }
    }
}
