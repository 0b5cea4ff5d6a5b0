import ApusProtocol
import Foundation

extension Instant {
    package static var now: Instant { Instant(seconds: Date().timeIntervalSince1970) }
}

/// One page of the response to `GET /actors`.
package struct ListDocument: Sendable, Decodable {
    package var actors: [ActorDocument]
    package var more: Bool
    /// The cursor for the next page. If it is nil but more actors follow, use the last listed actor as the
    /// cursor.
    package var next: String?
}
