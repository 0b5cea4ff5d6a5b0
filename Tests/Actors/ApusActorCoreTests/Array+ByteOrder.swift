import Foundation

extension [UInt8] {
    /// Compares like `lexicographicallyPrecedes`, which is very slow in a debug build.
    func sortsBefore(_ other: [UInt8]) -> Bool {
        let order = memcmp(self, other, Swift.min(count, other.count))
        return order == 0 ? count < other.count : order < 0
    }
}
