import Foundation

/// One probe call, from its first attempt to its response. Times are in microseconds since 1970.
package struct ProbeCall: Codable, Hashable, Sendable {
    package var actor: Int
    /// The number of the call's round. The probe uses a new set of counter actors in each round.
    package var round: Int
    package var client: Int
    /// The increment, or nil for a read.
    package var delta: Int?
    package var began: Int64
    /// The start time of the last attempt.
    package var tried: Int64
    package var ended: Int64
    package var attempts: Int
    /// The returned total, or nil if the outcome is unknown.
    package var total: Int?
    /// The error of the last attempt, if it failed.
    package var failure: String?
    /// The index of the node that received the first attempt, or nil in the files of earlier probes.
    package var firstNode: Int?

    package init(
        actor: Int, round: Int, client: Int, delta: Int?, began: Int64, tried: Int64, ended: Int64,
        attempts: Int, total: Int?, failure: String? = nil
    ) {
        self.actor = actor
        self.round = round
        self.client = client
        self.delta = delta
        self.began = began
        self.tried = tried
        self.ended = ended
        self.attempts = attempts
        self.total = total
        self.failure = failure
    }
}

/// One line of the fault history that the scripts in `deploy/chaos` write.
package struct FaultLine: Codable, Hashable, Sendable {
    /// Milliseconds since 1970.
    package var at: Int64
    package var fault: String
    /// The event: `inject`, `struck` (a delayed fault took effect) or `heal`. The values `whole` and
    /// `not-whole` report whether the cluster recovered.
    package var act: String
    package var node: String
    package var detail: String?

    package init(at: Int64, fault: String, act: String, node: String, detail: String? = nil) {
        self.at = at
        self.fault = fault
        self.act = act
        self.node = node
        self.detail = detail
    }
}

/// Parses text with one JSON object per line.
package enum JSONLines {
    package struct Unreadable: Error, Hashable, CustomStringConvertible {
        package var file: String
        package var line: Int
        package var description: String { "\(file): line \(line) is not what it should be" }
    }

    /// Decodes each line. Throws `Unreadable` at the first invalid line.
    package static func read<Value: Decodable>(
        _ type: Value.Type, _ text: String, file: String
    ) throws -> [Value] {
        let decoder = JSONDecoder()
        var values: [Value] = []
        for (index, line) in text.split(separator: "\n", omittingEmptySubsequences: true).enumerated() {
            guard let value = try? decoder.decode(Value.self, from: Data(line.utf8)) else {
                throw Unreadable(file: file, line: index + 1)
            }
            values.append(value)
        }
        return values
    }
}
