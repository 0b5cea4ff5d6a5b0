import ApusBase
import ApusTransport
import ArgumentParser
import Foundation
import Testing

@testable import ApusCLI

@Suite("Reports and exports")
struct ReportTests {
    private static func result(_ columns: [String], _ values: [SQLValue]) -> DatabaseDocuments.Result {
        DatabaseDocuments.Result([SQLRow(columns: columns, values: values)])
    }

    @Test("CSV has one heading, and keeps a formula in a key or a value as text")
    func csvHasOneHeading() throws {
        var formatter = RowFormatter(.csv)
        let first = formatter.add(
            Self.result(["a"], [.text("=1+1")]), of: try #require(ActorAddress(path: "k/-a")))
        let second = formatter.add(
            Self.result(["a"], [.integer(-2)]), of: try #require(ActorAddress(path: "k/x/y")))
        #expect(
            first + second + formatter.finish() == "actor_kind,actor_key,a\r\nk,'-a,'=1+1\r\nk,x/y,-2\r\n")
        #expect(formatter.mismatch(of: Self.result(["a", "b"], [.null, .null])) != nil)
    }

    @Test("JSON Lines keep every column, even if names repeat")
    func jsonKeepsRepeatedColumns() throws {
        var formatter = RowFormatter(.jsonLines)
        let result = Self.result(["actor_key", "a", "a"], [.null, .real(2), .text("x\ny")])
        #expect(
            formatter.add(result, of: try #require(ActorAddress(path: "k/1")))
                == #"{"actor_kind":"k","actor_key":"1","actor_key_2":null,"a":2.0,"a_2":"x\ny"}"# + "\n")
    }

    @Test("A report takes one query")
    func reportTakesOneQuery() throws {
        for sql in ["SELECT ';';", "-- note\nwith a AS (SELECT 1) SELECT * FROM a"] {
            _ = try SQLReport(statement: sql)
        }
        for sql in ["", "DELETE FROM t", "SELECT 1; SELECT 2"] {
            #expect(throws: OperatorFailure.self) { try SQLReport(statement: sql) }
        }
    }

    @Test("A failed write names the operating system's reason")
    func failedWriteNamesItsCause() throws {
        let readOnly = try FileHandle(forReadingFrom: URL(filePath: #filePath))
        let error = #expect(throws: (any Error).self) { try readOnly.write(contentsOf: [0]) }
        #expect(error?.fileReason == String(cString: strerror(EBADF)))
    }

    @Test("Every key gets its own short, portable folder name")
    func folderNamesAreSafe() throws {
        let long = String(repeating: "x", count: 127)
        let keys: [[String]] = [
            ["a"], ["A"], ["a", "b"], ["a/b"], ["a-b"], [".."], ["..", ".."], [""], ["\0"], ["é"],
            ["e\u{301}"],
            ["CON"], [long + "1"], [long + "2"],
        ]
        let names = try keys.map {
            ExportFolder.folderName(of: ActorAddress(kind: try ActorKind("k"), key: try ActorKey($0)))
        }
        #expect(Set(names).count == keys.count)
        #expect(names.allSatisfy { $0.wholeMatch(of: /k-[a-z0-9-]{32,100}/) != nil })
    }

    @Test(
        "Options that cannot apply are rejected",
        arguments: [
            ["sql", "--kind", "k", "--write", "DELETE FROM t"], ["sql", "--kind", "k", "k", "a", "SELECT 1"],
            ["sql", "--from", "backups", "k", "a", "SELECT 1"],
            ["sql", "--kind", "k", "--at", "2027-01-01", "SELECT 1"],
            ["actors", "export", "--states-only", "k", "a", "file"],
            ["actors", "export", "--key", "/%", "folder"],
            ["actors", "export", "--key", "", "folder"], ["actors", "export", "k", "file"],
        ])
    func inapplicableOptionsAreRejected(arguments: [String]) {
        #expect(throws: (any Error).self) { try OperatorCommand.parseAsRoot(arguments) }
    }
}
