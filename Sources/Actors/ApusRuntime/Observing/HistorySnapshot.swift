import ApusBase
import ApusProtocol

/// A history or a saved run at one moment. It is encoded one page at a time, because encoding costs far more
/// than taking the snapshot.
struct HistorySnapshot {
    enum Member {
        /// A value of the first page.
        case value(Payload?)
        case list(count: Int, element: (Int) throws -> Payload)
    }

    /// The size at which a page ends. Its last element may exceed it.
    private static let pageBytes: Int = 1 << 20

    let members: [(name: String, member: Member)]

    /// Encodes up to `limit` list elements.
    /// - Parameter start: The number of elements in earlier pages, or nil for the first page.
    /// - Returns: The page, and the start of the next one, if there is one.
    func page(from start: Int?, limit: Int) throws -> (members: JSONMembers, next: Int?) {
        var page: JSONMembers = [:]
        var bytes = 0
        var position = start ?? 0
        let end = position + limit
        var listStart = 0
        for (name, member) in members {
            switch member {
            case .value(let value):
                guard start == nil, let value else { continue }
                bytes += value.bytes.count
                page = page + [name: value.verbatim]
            case .list(let count, let element):
                var elements: [Payload.Verbatim] = []
                while position < min(end, listStart + count), bytes < Self.pageBytes {
                    let encoded = try element(position - listStart)
                    elements.append(encoded.verbatim)
                    bytes += encoded.bytes.count
                    position += 1
                }
                listStart += count
                page = page + [name: elements]
            }
        }
        return (page, position < listStart ? position : nil)
    }
}
