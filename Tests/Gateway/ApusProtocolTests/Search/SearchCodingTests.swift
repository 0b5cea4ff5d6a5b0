import ApusBase
import ApusProtocol
import Testing

@Suite("The encodings of search") struct SearchCodingTests {
    private func position(_ text: String) throws -> SearchPosition { try #require(SearchPosition(text)) }

    @Test("Attribute values sort like their contents")
    func attributeValuesSortLikeTheirContents() throws {
        let ascending: [[AttributeValue.Content]] = [
            ["", "\0", "\0a", "a", "a\0", "ab", "é"].map { .string($0) },
            [.min, -256, -1, 0, 1, 256, .max].map { .integer($0) },
            [-1e300, -1.5, -1e-300, 0, 1e-300, 2, 1e300].map { .number($0) },
            [false, true].map { .boolean($0) }, [-1, 0, 1_782_896_400_000].map { .date($0) },
        ]
        for contents in ascending {
            let values = contents.map { AttributeValue($0) }
            #expect(zip(values, values.dropFirst()).allSatisfy(<))
            #expect(try values.map { try AttributeValue(stored: $0.bytes).content } == contents)
            #expect(
                values.allSatisfy { AttributeValue.length(in: $0.bytes + [0, 97], at: 0) == $0.bytes.count })
        }
        #expect(AttributeValue(.number(-0.0)) == AttributeValue(.number(0)))
    }

    @Test("A long string is cut between scalars")
    func aLongStringIsCutBetweenScalars() {
        let value = AttributeValue(.string("a" + String(repeating: "é", count: 300)))
        #expect(value.content == .string("a" + String(repeating: "é", count: 255)))
    }

    @Test("An attribute record has golden bytes")
    func goldenAttributeRecord() throws {
        let values = [AttributeValue(.string("a\0")), AttributeValue(.integer(-2))]
        let record = AttributeRecord(
            signature: 5, attributes: [.init(name: "n", isList: true, values: values)])
        let head: [UInt8] = [1, 5, 0, 0, 0, 0, 0, 0, 0, 1, 1, 110, 1, 2]
        let golden = head + [5, 1, 97, 0, 255, 0] + [9, 2, 127, 255, 255, 255, 255, 255, 255, 254]
        #expect(record.encoded() == golden)
        #expect(try AttributeRecord.decode(golden) == record)
    }

    @Test("A search has golden bytes")
    func searchEncodingIsStable() throws {
        var search = ActorSearch(limit: 5, groupings: [])
        search.keyPatterns = [try #require(KeyPattern("a*"))]
        search.now = 9
        var writer = ByteWriter()
        search.write(to: &writer)
        #expect(writer.bytes == [1, 7] + Array("limit=5".utf8) + [1, 2, 97, 42, 9])
        var reader = ByteReader(writer.bytes)
        #expect(try ActorSearch(from: &reader) == search)
    }

    @Test("A result has golden bytes")
    func resultEncodingIsStable() throws {
        var result = SearchResult()
        result.count = 2
        result.unindexedCount = 3
        result.searchedPartitions = 4
        result.partitionCount = 5
        result.hits = [.init(position: try position("07~k/a"), description: Payload("1"))]
        result.groups = [[nil, AttributeValue(.boolean(true))]: .init(count: 2)]
        let golden: [UInt8] = [1, 2, 3, 4, 5, 0, 1, 1, 7, 1, 107, 1, 1, 97, 1, 49, 1, 2, 0, 1, 2, 4, 1, 2, 0]
        #expect(result.encoded() == golden)
        #expect(try SearchResult.decode(golden) == result)

        result.groups[[nil, AttributeValue(.boolean(true))]]?.messageCount = 9
        let withMessages: [UInt8] = [2] + golden[1..<24] + [9, 0]
        #expect(result.encoded() == withMessages)
        #expect(try SearchResult.decode(withMessages) == result)
    }

    @Test("A search round-trips through its query string")
    func aSearchSurvivesItsQueryString() throws {
        let query = """
            kind=a,b&status=Failed&prefix=50%25+off&step=a&error=a%2Bb%26c&errorType=E&failing=TRUE&older=2m\
            &newer=1d&createdAfter=2026-07-01&createdBefore=1h&parent=k/a%2520b&q=+x+&attr.n.gte=%C3%A9\
            &attr.n=&missing=step,attr.m&sort=-attr.n&after=0aff~k/a+b&limit=7&fields=run,state
            """
        let search = try ActorSearch(query: query[...])
        #expect(
            search.filter.keyPrefix == "50% off" && search.filter.error == "a+b&c"
                && search.filter.text == "x")
        #expect(search.cursor?.value == [10, 255] && search.cursor?.address.key.parts == ["a+b"])
        #expect(try ActorSearch(query: search.query[...]) == search)
    }

    @Test("A search that was built in code is normalized and validated")
    func aSearchFromCodeIsValidated() throws {
        var search = ActorSearch(ActorFilter(statuses: ["Failed"], fields: ["key"]))
        try search.validate()
        #expect(search.filter == ActorFilter(statuses: ["failed"], fields: ["key"]))
        search.filter.kinds = Set((0..<ActorSearch.parametersMax).map { "k\($0)" })
        let invalid: [ActorSearch] = [
            search, ActorSearch(limit: 0), ActorSearch(ActorFilter(step: "")),
            ActorSearch(after: SearchPosition("0aff~k/a")),
        ]
        for original in invalid {
            #expect(throws: ActorError.self) {
                var copy = original
                try copy.validate()
            }
        }
    }

    @Test("A merged page ends where a node may have more")
    func aMergedPageEndsWhereANodeMayHaveMore() throws {
        func result(_ keys: [String], hasMore: Bool) throws -> SearchResult {
            var result = SearchResult()
            result.hits = try keys.map { .init(position: try position("k/" + $0), description: .null) }
            result.nextPosition = hasMore ? result.hits.last?.position : nil
            return result
        }
        let results = [try result(["a", "c"], hasMore: true), try result(["b", "d"], hasMore: false)]
        for (limit, expected) in [(2, ["k/a", "k/b"]), (9, ["k/a", "k/b", "k/c"])] {
            let merged = SearchResult(merging: results, for: ActorSearch(limit: limit))
            #expect(
                merged.hits.map(\.position.description) == expected
                    && merged.nextPosition?.description == expected.last)
        }
    }
}
