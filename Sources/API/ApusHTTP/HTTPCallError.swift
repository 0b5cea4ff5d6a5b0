import Apus
import HTTPCalls

/// Why there is no answer. Worth another attempt.
public enum HTTPCallError: Error, Hashable, Sendable, CustomStringConvertible {
    /// There was no connection: the request was certainly not performed.
    case unreachable(String)
    /// The connection ended before the answer: whether the request was performed is unknown.
    case brokenOff(String)
    /// As `brokenOff`, by the call's own limit.
    case timedOut

    init(_ failure: HTTPFailure) {
        self =
            switch failure {
            case .unreachable(let reason): .unreachable(reason)
            case .brokenOff(let reason): .brokenOff(reason)
            case .timedOut: .timedOut
            }
    }

    public var description: String {
        switch self {
        case .unreachable(let reason): "cannot connect: \(reason)"
        case .brokenOff(let reason): "the connection closed before the response arrived: \(reason)"
        case .timedOut: "the request timed out"
        }
    }
}
