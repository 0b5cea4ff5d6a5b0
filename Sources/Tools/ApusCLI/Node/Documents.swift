import ApusProtocol
import Foundation

extension Instant {
    package static var now: Instant { Instant(seconds: Date().timeIntervalSince1970) }
}

/// One page of the response to `GET /actors`.
package struct ListDocument: Sendable, Decodable {
    package var actors: [ActorDocument]
    package var more: Bool
    /// The cursor for the next page. If absent, continue after the last actor.
    package var next: String?
}
