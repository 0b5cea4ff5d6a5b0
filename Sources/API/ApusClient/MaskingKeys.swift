import Foundation

/// Generates random WebSocket masking keys (RFC 6455, section 5.3). On Linux, it fetches 64 keys at a time to
/// avoid a system call for each frame.
struct MaskingKeys {
    private var unusedKeys: [UInt32] = []

    mutating func next() -> UInt32 {
        #if os(Linux)
        if unusedKeys.isEmpty {
            // Fetch 256 bytes, the maximum that `getentropy` allows.
            unusedKeys = Array(repeating: 0, count: 64)
            if getentropy(&unusedKeys, 256) != 0 { unusedKeys = [] }
        }
        #endif
        return unusedKeys.popLast() ?? .random(in: .min ... .max)
    }
}
