import ApusBase
import ApusMesh

extension FuzzTarget {
    /// Checks that decoded join requests and responses round-trip, and that a fuzzed request never passes
    /// verification.
    package static let joinExchange = FuzzTarget("JoinExchange", corpus: [joinMessage(5), joinMessage(4)]) {
        bytes in
        if let request = try? JoinRequest(decoding: bytes) {
            guard (try? JoinRequest(decoding: request.encoded)) == request else {
                return "a join request changed on its way"
            }
            if (try? request.verify(memberKey: [1, 2, 3])) != nil { return "a join request was believed" }
        }
        if let answer = try? JoinResponse(decoding: bytes),
            (try? JoinResponse(decoding: answer.encoded)) != answer
        {
            return "a join answer changed on its way"
        }
        return nil
    }

    /// Builds a seed input from a version byte and `count` length-prefixed fields.
    private static func joinMessage(_ count: Int) -> [UInt8] {
        var writer = ByteWriter()
        writer.byte(1)
        for number in 0..<count { writer.blob([UInt8](repeating: UInt8(number), count: 8 * number + 1)) }
        return writer.bytes
    }
}
