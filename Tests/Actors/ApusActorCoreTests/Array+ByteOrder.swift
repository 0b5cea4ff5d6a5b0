import Foundation

extension [UInt8] {
    /// Replaces the generic comparison, which would take most of the models' time in a debug build.
    func lexicographicallyPrecedes(_ other: [UInt8]) -> Bool {
        let order = memcmp(self, other, Swift.min(count, other.count))
        return order == 0 ? count < other.count : order < 0
    }
}
