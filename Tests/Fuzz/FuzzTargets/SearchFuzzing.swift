import ApusBase
import ApusProtocol

extension FuzzTarget {
    private static let attributeValues: [AttributeValue] = [
        .string("a\0é"), .integer(-2), .number(1.5), .boolean(true), .date(9),
    ].map { AttributeValue($0) }

    package static let attributeRecord = FuzzTarget(
        "AttributeRecord",
        corpus: [
            AttributeRecord(
                signature: 5, attributes: [.init(name: "n", isList: true, values: attributeValues)]
            )
            .encoded()
        ]
    ) { bytes in
        guard let record = try? AttributeRecord.decode(bytes) else { return nil }
        _ = record.json
        return (try? AttributeRecord.decode(record.encoded())) == record
            ? nil : "attributes changed: \(record)"
    }

    private static let queries = [
        "kind=a,b&status=failed&prefix=a%2Fb&missing=step&older=2m&createdAfter=2026-07-01+09:00+02:00",
        "attr.n.gte=1&attr.n=&q=x&parent=k/a&sort=-attr.n&after=0aff~k/a&limit=7&fields=run",
    ]

    package static let searchQuery = FuzzTarget("SearchQuery", corpus: queries.map { Array($0.utf8) }) {
        bytes in
        guard let search = try? ActorSearch(query: String(decoding: bytes, as: UTF8.self)[...]),
            let again = try? ActorSearch(query: search.query[...])
        else { return nil }
        return again.query == search.query ? nil : "a search changed: \(search.query)"
    }

    private static let encodedResult: [UInt8] = {
        var result = SearchResult()
        guard let position = SearchPosition("07~k/a") else { return [] }
        result.hits = [.init(position: position, description: Payload("{}"))]
        result.nextPosition = position
        result.groups[attributeValues + [nil]] = .init(
            count: 2, oldest: .init(since: 3, address: position.address, message: "m"))
        return result.encoded()
    }()

    package static let searchResult = FuzzTarget("SearchResult", corpus: [encodedResult]) { bytes in
        guard let result = try? SearchResult.decode(bytes) else { return nil }
        let search = ActorSearch(groupings: [.status])
        _ = SearchResult(merging: [result, result], for: search).counts(for: search)
        return (try? SearchResult.decode(result.encoded())) == result ? nil : "a result changed: \(result)"
    }
}
