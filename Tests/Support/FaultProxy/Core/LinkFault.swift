/// The faults that apply to all traffic in one direction between two nodes.
package struct LinkFault: Hashable, Sendable {
    /// Whether data is delivered.
    package enum DeliveryMode: String, Hashable, Sendable {
        case open
        /// Simulates total packet loss with retransmission. Data, closes and resets are held back, and arrive
        /// after the link heals if the connection is still open.
        case cut
        /// Accepts and discards data, closes and resets, as if the peer had silently disappeared. The
        /// connection is reset when the link heals, because the stream has a gap.
        case swallow
    }

    package var mode = DeliveryMode.open
    package var delay: Duration = .zero
    /// The upper bound of a uniformly distributed extra delay. Order is preserved within a connection, but
    /// not across connections.
    package var jitter: Duration = .zero
    /// The probability, from 0 to 1, that a chunk is lost. It is retransmitted after 200 ms, doubling with
    /// each further loss, and blocks later data on its connection.
    package var lossRate = 0.0
    /// The probability per chunk, from 0 to 1, that the connection is reset.
    package var resetRate = 0.0
    /// The bandwidth limit per connection, or nil for no limit.
    package var bytesPerSecond: Int?

    package static let none = LinkFault()
    package static let delayMax: Duration = .seconds(60)

    package init() {}
}

extension LinkFault {
    /// Parses words such as `cut`, `delay=50ms jitter=20ms` or `rate=100000`. Empty input means no fault.
    package init(words: some Sequence<Substring>) throws(ControlError) {
        for word in words {
            let parts = word.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let value = parts.count == 2 ? parts[1] : nil
            switch (parts[0], value) {
            case ("cut", nil): mode = .cut
            case ("swallow", nil): mode = .swallow
            case ("delay", let value?): delay = try Self.duration(value)
            case ("jitter", let value?): jitter = try Self.duration(value)
            case ("loss", let value?): lossRate = try Self.probability(value)
            case ("reset", let value?): resetRate = try Self.probability(value)
            case ("rate", let value?):
                guard let rate = Int(value), 1...(1 << 40) ~= rate else {
                    throw ControlError("rate=\(value): bytes a second are needed, 1 or more")
                }
                bytesPerSecond = rate
            default:
                throw ControlError(
                    "\"\(word)\" is no fault: cut, swallow, delay=50ms, jitter=20ms, loss=0.01, reset=0.001, "
                        + "rate=BYTES a second")
            }
        }
    }

    private static func probability(_ text: Substring) throws(ControlError) -> Double {
        guard let probability = Double(text), 0...1 ~= probability else {
            throw ControlError("\(text): a chance from 0 to 1 is needed")
        }
        return probability
    }

    private static func duration(_ text: Substring) throws(ControlError) -> Duration {
        let duration: Duration? =
            if text.hasSuffix("ms") {
                Double(text.dropLast(2)).flatMap { 0...60_000 ~= $0 ? .milliseconds($0) : nil }
            } else if text.hasSuffix("s") {
                Double(text.dropLast()).flatMap { 0...60 ~= $0 ? .seconds($0) : nil }
            } else {
                nil
            }
        guard let duration else { throw ControlError("\(text): 50ms or 1.5s is needed, 60s at the most") }
        return duration
    }
}

extension LinkFault: CustomStringConvertible {
    /// The fault in the syntax of `init(words:)`, or "none".
    package var description: String {
        var words: [String] = []
        if mode != .open { words.append(mode.rawValue) }
        if delay > .zero { words.append("delay=\(Self.text(delay))") }
        if jitter > .zero { words.append("jitter=\(Self.text(jitter))") }
        if lossRate > 0 { words.append("loss=\(lossRate)") }
        if resetRate > 0 { words.append("reset=\(resetRate)") }
        if let bytesPerSecond { words.append("rate=\(bytesPerSecond)") }
        return words.isEmpty ? "none" : words.joined(separator: " ")
    }

    private static func text(_ duration: Duration) -> String { "\(duration / .milliseconds(1))ms" }
}

/// An invalid control command or argument.
package struct ControlError: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String
    package init(_ description: String) { self.description = description }
}
