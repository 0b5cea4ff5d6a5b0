import ApusBase
import Testing

@Suite("URLs in errors and logs")
struct RedactedURLTests {
    @Test(
        "A URL loses its credentials, query and fragment, and keeps the rest",
        arguments: [
            ("https://host/a?key=secret#b", "https://host/a"),
            ("https://host:8443/users/@ada?to=a@b", "https://host:8443/users/@ada"),
            ("http://[::1]/@ada", "http://[::1]/@ada"),
            ("https://api:secret@host/a?b", "https://***@host/a"),
            ("https://secret@host", "https://***@host"),
            ("api:secret@host:7420", "***@host:7420"),
            ("https:/api:secret@host", "***"),
            ("", ""),
        ])
    func keepsOnlyHarmlessParts(url: String, expected: String) {
        #expect(url.redactedAsURL == expected)
    }

    @Test("No part of a password remains, whichever delimiters it contains")
    func passwordNeverRemains() {
        let delimiters = ["", "/", "?", "#", "@", ":", "://", " "]
        for start in ["https://", " HTTP://", "ftp://", "//", "https:/", ""] {
            for first in delimiters {
                for second in delimiters {
                    let url = "\(start)api:X\(first)X\(second)X@host/path?key=X@X"
                    #expect(!url.redactedAsURL.contains("X"), "\(url)")
                    let withoutQuery = String(url.dropLast("?key=X@X".count))
                    #expect(!withoutQuery.redactedAsURL.contains("X"), "\(withoutQuery)")
                }
            }
        }
    }
}
