import Apus
import HTTPCalls

/// The reason that a request received no response. A step retries these errors.
public enum HTTPCallError: Error, Hashable, Sendable, CustomStringConvertible {
    /// No connection was established, so the request was not executed.
    case unreachable(String)
    /// The connection closed before the response. The request may have been executed.
    case brokenOff(String)
    /// The request timed out and may have been executed.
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
