import Apus

/// A service has answered with another status than 2xx.
///
/// What a repetition cannot mend ends the step at once: 3xx and 4xx, except those that ask for patience.
public struct HTTPStatusError: Error, Sendable, CustomStringConvertible {
    public var status: Int
    public var method: String
    /// Without its query, which may hold secrets.
    public var url: String
    public var answer: HTTPAnswer
    /// Which attempt of a step it was; 1 outside of steps.
    var attempt: Int

    init(_ call: HTTPCall, _ answer: HTTPAnswer) {
        status = answer.status
        method = call.method
        url = String(call.url.prefix { $0 != "?" && $0 != "#" })
        self.answer = answer
        attempt = StepAttempt.current?.number ?? 1
    }

    public var description: String {
        let words = String(answer.text.prefix(500))
        return "\(method) \(url) returned \(status)" + (words.isEmpty ? "" : ": \(words)")
    }
}

extension HTTPStatusError: RetryAdvising {
    public var retryAdvice: RetryAdvice {
        switch status {
        case 408, 425, 429, 500...:
            guard let seconds = answer.header("Retry-After").flatMap(Int.init), seconds >= 0 else {
                return .byPolicy
            }
            return .after(.seconds(min(seconds, Self.retryAfterSecondsMax)))
        // An earlier attempt with the same key may be under way still. A refusal for good stays one.
        case 409: return 2...Self.conflictsMax ~= attempt ? .byPolicy : .never
        default: return .never
        }
    }

    private static let retryAfterSecondsMax = 3_600
    private static let conflictsMax = 10
}
