import ApusProtocol
import Foundation

extension Instant {
    package static var now: Instant { Instant(seconds: Date().timeIntervalSince1970) }
}

/// `GET /actors`.
package struct ListDocument: Sendable, Decodable {
    package var actors: [ActorDocument]
    package var more: Bool
    /// The cursor for the next page. If absent, continue after the last actor.
    package var next: String?
}

/// `GET /status`. Unknown members are ignored.
package struct StatusDocument: Sendable, Decodable {
    package var node: Int
    package var cluster: String
    package var store: String
    package var incarnation: Int
    package var partitions: Int
    package var startedAt: Instant
    package var kinds: [String]
    package var actorsAwake: Int
    package var timers: Int
    package var records: UInt64
    package var requests: UInt64
    package var steps: UInt64
    package var wakes: UInt64
    package var creations: UInt64
    package var hibernations: UInt64
    package var repliesRepeated: UInt64
    package var backlogBytes: UInt64
}
