import ApusClusterCore
import CApusLibUV

/// A libuv error code.
package struct UVError: Error, Hashable, CustomStringConvertible {
    package let code: CInt

    package init(_ code: CInt) { self.code = code }

    static func check(_ code: CInt) throws(UVError) { if code < 0 { throw UVError(code) } }

    /// The error message for a failed dial.
    var connectFailureMessage: String { "the connection failed: \(self)" }

    package var description: String { uv_strerror(code).map { String(cString: $0) } ?? "error \(code)" }
}

extension LinkCloseReason {
    /// Whether the dial failed with `ECONNREFUSED`, which means that no process listens on the port.
    package var isConnectionRefused: Bool {
        self == .transport(UVError(UV_ECONNREFUSED.rawValue).connectFailureMessage)
    }
}
