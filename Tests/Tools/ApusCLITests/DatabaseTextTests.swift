import ApusBase
import ApusCLI
import Foundation
import Testing

@Suite("Databases as text")
struct DatabaseTextTests {
    private static let rows = DatabaseDocuments.Result([
        SQLRow(columns: ["id", "=name", "photo"], values: [.integer(.max), .text("a\u{1B}[2J\nb"), .null]),
        SQLRow(columns: ["id", "=name", "photo"], values: [.integer(-1), .text("=1+1"), .blob([0, 255])]),
        SQLRow(columns: ["id", "=name", "photo"], values: [.real(0.5), .text("say \"x\", y"), .null]),
    ])

    @Test("A table right-aligns numbers and escapes control characters")
    func tableAlignsAndEscapesValues() {
        #expect(
            DatabaseText.table(Self.rows, .plain) == [
                "                 id  =name          photo",
                "9223372036854775807  a\\u{1b}[2J\\nb  NULL",
                "                 -1  =1+1           x'00ff'",
                "                0.5  say \"x\", y     NULL",
            ])
        #expect(DatabaseText.table(DatabaseDocuments.Result([]), .plain) == ["no rows"])
        let change = DatabaseDocuments.Result(StatementResult(changedRows: 1))
        #expect(DatabaseText.table(change, .plain) == ["1 row changed"])
    }

    @Test("In CSV a formula stays text, a number stays a number, and quotes are doubled")
    func csvEscapesFormulasAndQuotes() {
        #expect(
            DatabaseText.csv(Self.rows)
                == "id,'=name,photo\r\n9223372036854775807,\"a\u{1B}[2J\nb\",\r\n-1,'=1+1,x'00ff'\r\n"
                + "0.5,\"say \"\"x\"\", y\",\r\n")
    }

    @Test("In CSV, a negative decimal is a number, and other text after a minus sign is escaped")
    func csvKeepsNegativeDecimals() {
        func field(_ text: String) -> String {
            let result = DatabaseDocuments.Result([SQLRow(columns: ["a"], values: [.text(text)])])
            return String(DatabaseText.csv(result).dropFirst(2).dropLast())
        }
        for number in ["-120.5", "-7", "-1e-5"] { #expect(field(number) == number) }
        for text in ["-", "-1+1", "-1e", "-A1", "+1", "-1\u{301}"] { #expect(field(text) == "'" + text) }
    }

    @Test("In CSV, no text can end its own field")
    func csvKeepsGeneratedTextInOneField() {
        let alphabet = Array("a,\" \r\n\u{301}\u{FE0F}\u{200D}\u{600}".unicodeScalars)
        var random = SplitMix64(seed: 1)
        for _ in 0..<500 {
            let tail = (0..<6).compactMap { _ in alphabet.randomElement(using: &random) }
            let text = "," + String(String.UnicodeScalarView(tail))
            let result = DatabaseDocuments.Result([SQLRow(columns: ["c"], values: [.text(text)])])
            let quote = UInt8(ascii: "\"")
            let field = text.utf8.flatMap { $0 == quote ? [quote, quote] : [$0] }
            let expected: [UInt8] = Array("c\r\n\"".utf8) + field + Array("\"\r\n".utf8)
            #expect(Array(DatabaseText.csv(result).utf8) == expected)
        }
    }

    @Test("Query results round-trip through JSON exactly")
    func queryResultsRoundTrip() throws {
        let bytes = try JSONEncoder().encode(Self.rows)
        let read = try JSONDecoder().decode(DatabaseDocuments.Result.self, from: bytes)
        #expect(read.rows == Self.rows.rows)
    }
}
