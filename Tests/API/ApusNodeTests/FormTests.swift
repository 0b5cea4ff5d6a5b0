import Apus
import ApusProtocol
import HTTPTypes
import Testing

@Suite("Forms") struct FormTests {
    private static let urlEncoded = "application/x-www-form-urlencoded"

    /// Creates a request in which each character of `body` is one byte.
    private static func request(_ type: String, _ body: String) -> ActorHTTPRequest {
        ActorHTTPRequest(
            head: HTTPRequest(
                method: .post, scheme: nil, authority: nil, path: "/", headerFields: [.contentType: type]),
            body: body.unicodeScalars.map { UInt8($0.value) })
    }

    private static func multipart(
        _ parts: (name: String, header: String, content: String)...
    ) -> ActorHTTPRequest {
        let body = parts.map {
            "--b\r\nContent-Disposition: form-data; name=\"\($0.name)\"\($0.header)\r\n\r\n\($0.content)\r\n"
        }
        return request("multipart/form-data; boundary=b", body.joined() + "--b--")
    }

    @Test(
        "A field has the same text in both encodings and in every declared character set",
        arguments: [
            (request(urlEncoded, "text=M%C3%BCller"), "Müller"),
            (request(urlEncoded + "; charset=ISO-8859-1", "text=M%FCller+%80"), "Müller €"),
            (request(urlEncoded, "text=%CF%F0&_charset_=windows-1251"), "Пр"),
            (request(urlEncoded, "text=100% sure%2"), "100% sure%2"),
            (multipart(("text", "", "M\u{C3}\u{BC}ller")), "Müller"),
            (multipart(("text", "\r\nContent-Type: text/plain; charset=\"Shift_JIS\"", "\u{93}\u{FA}")), "日"),
            (
                multipart(("text", "", "\u{1B}$BF|\u{1B}(B"), ("charsets", "", #"{"text":"iso-2022-jp"}"#)),
                "日"
            ),
            (multipart(("text", "", "\u{D6}\u{D0}"), ("charsets", "", #"{"text":"gb2312"}"#)), "中"),
            (multipart(("text", "", "\u{B0}"), ("_charset_", "", "iso-8859-5")), "А"),
            (multipart(("text", "", "\u{E0}"), ("_charset_", "", "windows-1255")), "א"),
            (multipart(("text", "", "\u{8C}c"), ("_charset_", "", "ks_c_5601-1987")), "똠"),
            (multipart(("text", "", "\u{F9}"), ("_charset_", "", "iso-8859-8-i")), "ש"),
            (multipart(("text", "", "\u{E4}"), ("_charset_", "", "windows-874")), "ไ"),
            (multipart(("text", "", "plain"), ("_charset_", "", "x-unknown")), "plain"),
        ])
    func fieldIsDecoded(request: ActorHTTPRequest, text: String) throws {
        #expect(request.form("text") == text)
        #expect(try request.formParts().first?.text == text)
    }

    @Test(
        "A field that would be garbled is rejected",
        arguments: [
            request(urlEncoded, "text=M%FCller"), request(urlEncoded + "; charset=x-unknown", "text=%FC"),
            multipart(("text", "", "M\u{FC}ller")),
            multipart(("text", "\r\nContent-Transfer-Encoding: base64", "QQ==")),
            request(urlEncoded, #"{"text":"a=b"}"#),
        ])
    func garbledFieldIsRejected(request: ActorHTTPRequest) {
        #expect(throws: ActorError.self) { try request.formParts().map { try $0.validatedText() } }
        #expect(request.form("text") == nil)
    }

    @Test(
        "A raw mail and a binary field keep their bytes",
        arguments: [
            multipart(("email", "", "\u{FC}a"), ("charsets", "", #"{"subject":"UTF-8"}"#)),
            multipart(("data", "", "\u{FC}\u{0}")), multipart(("data", "", "\u{FC}a")),
            multipart(("data", "\r\nContent-Transfer-Encoding: quoted-printable", "\u{FC}=20")),
            multipart(("data", "\r\nContent-Type: application/octet-stream", "\u{FC}a")),
        ])
    func binaryFieldKeepsBytes(request: ActorHTTPRequest) throws {
        #expect(try request.formParts().first?.bytes.first == 0xFC)
    }

    @Test("A file input that was left empty is not a file")
    func emptyFileInputIsNoFile() throws {
        let form = Self.multipart(("a", #"; filename="""#, ""), ("b", #"; filename="b""#, ""))
        #expect(try form.formParts().map(\.fileName) == [nil, "b"])
    }

    @Test("A file keeps its bytes, and its name can have a character set")
    func fileKeepsBytes() throws {
        let parts = try Self.multipart(("file", "; filename*=ISO-8859-1''%FC+.bin", "\u{FF}\u{0}"))
            .formParts()
        #expect(parts.first?.fileName == "ü+.bin" && parts.first?.bytes == [0xFF, 0])
    }
}
