import Foundation

/// Unpredictable keys for a client's frames (RFC 6455 section 5.3). On Linux each draw of the system's
/// generator is a system call, so one call fetches 64 keys.
struct MaskingKeys {
    private var unused: [UInt32] = []

    mutating func next() -> UInt32 {
        #if os(Linux)
        if unused.isEmpty {
            // `getentropy` gives at most 256 bytes.
            unused = Array(repeating: 0, count: 64)
            if getentropy(&unused, 256) != 0 { unused = [] }
        }
        #endif
        return unused.popLast() ?? .random(in: .min ... .max)
    }
}
