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
        var columns = ReportColumns()
        let first = formatter.add(
            columns.add(Self.result(["a"], [.text("=1+1")]), of: try #require(ActorAddress(path: "k/-a"))))
        let second = formatter.add(
            columns.add(Self.result(["a"], [.integer(-2)]), of: try #require(ActorAddress(path: "k/x/y"))))
        #expect(
            first + second + formatter.finish() == "actor_kind,actor_key,a\r\nk,'-a,'=1+1\r\nk,x/y,-2\r\n")
        #expect(columns.mismatch(of: Self.result(["a", "b"], [.null, .null])) != nil)
    }

    @Test("JSON Lines keep every column, even if names repeat")
    func jsonKeepsRepeatedColumns() throws {
        var formatter = RowFormatter(.jsonLines)
        let result = Self.result(["actor_key", "a", "a"], [.null, .real(2), .text("x\ny")])
        var columns = ReportColumns()
        let labelled = columns.add(result, of: try #require(ActorAddress(path: "k/1")))
        #expect(
            formatter.add(labelled)
                == #"{"actor_kind":"k","actor_key":"1","actor_key_2":null,"a":2.0,"a_2":"x\ny"}"# + "\n")
    }

    @Test("A report takes one query")
    func reportTakesOneQuery() throws {
        for sql in ["SELECT ';';", "-- note\nwith a AS (SELECT 1) SELECT * FROM a"] {
            _ = try SQLReport(statement: sql)
        }
        for sql in ["", "DELETE FROM t", "SELECT 1; SELECT 2"] {
            #expect(throws: OperatorFailure.self) { try SQLReport(statement: sql) }
            #expect(throws: OperatorFailure.self) { try SQLReport(statement: "SELECT 1", merge: sql) }
        }
    }

    @Test("A merge groups the rows of all actors, and keeps their types and every column")
    func mergeGroupsRows() throws {
        let merge = RowMerge(
            statement: #"SELECT tenant, sum("cents"), max(CENTS_2) FROM rows GROUP BY 1 ORDER BY 1"#)
        for number in 0..<2_500 {
            let values: [SQLValue] = [.integer(Int64(number % 1_250)), .integer(1 << 60), .real(2)]
            try merge.add(Self.result(["tenant", "cents", "CENTS"], values))
        }
        var batches: [[[SQLValue]]] = []
        try merge.finish { batches.append($0.rows ?? []) }
        #expect(batches.map(\.count) == [1_000, 250])
        #expect(batches.last?.last == [.integer(1_249), .integer(1 << 61), .real(2)])
    }

    @Test("A merge fails without actors, but runs without rows")
    func mergeNeedsAnActor() throws {
        let merge = RowMerge(statement: "SELECT count(*) FROM rows")
        #expect(throws: OperatorFailure.self) { try merge.finish { _ in } }
        var empty = Self.result(["a"], [.null])
        empty.rows = []
        try merge.add(empty)
        var rows: [[SQLValue]] = []
        try merge.finish { rows += $0.rows ?? [] }
        #expect(rows == [[.integer(0)]])
    }

    @Test("A merge rejects an actor whose column has another type")
    func differentTypesAreRejected() throws {
        var columns = ReportColumns()
        let result = Self.result(["a"], [.text("007")])
        let text = [ColumnType(affinity: .text)]
        _ = columns.add(result, of: try #require(ActorAddress(path: "k/1")), types: text)
        #expect(columns.mismatch(of: result, types: text) == nil)
        #expect(columns.mismatch(of: result, types: [ColumnType(affinity: .numeric)]) != nil)
    }

    @Test(
        "A wrong merge fails at the first actor",
        arguments: [
            "SELECT sum(cent) FROM rows", #"SELECT sum("cent") FROM rows"#, "SELECT ? FROM rows",
            "WITH a AS (SELECT 1) DELETE FROM rows",
        ])
    func wrongMergeFailsEarly(sql: String) {
        #expect(throws: OperatorFailure.self) {
            try RowMerge(statement: sql).add(Self.result(["cents"], [.integer(1)]))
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
            ["sql", "--merge", "SELECT 1", "k", "a", "SELECT 1"],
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
