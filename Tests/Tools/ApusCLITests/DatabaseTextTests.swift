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

    @Test("Query results round-trip through JSON exactly")
    func queryResultsRoundTrip() throws {
        let bytes = try JSONEncoder().encode(Self.rows)
        let read = try JSONDecoder().decode(DatabaseDocuments.Result.self, from: bytes)
        #expect(read.rows == Self.rows.rows)
    }
}
