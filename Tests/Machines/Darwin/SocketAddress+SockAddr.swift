import Darwin
import NIOCore

// The compiler drops this method when it loads the Linux build of NIOCore for an Apple target.
// Scripts/typecheck-apple adds this file to each module that depends on NIOCore.

extension SocketAddress {
    func withSockAddr<Result>(_ body: (UnsafePointer<sockaddr>, Int) throws -> Result) rethrows -> Result {
        try withUnsafePointer(to: sockaddr()) { try body($0, 0) }
    }
}
