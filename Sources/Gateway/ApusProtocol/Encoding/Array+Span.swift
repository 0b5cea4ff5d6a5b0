#if os(iOS)
extension Array where Element == UInt8 {
    /// Replaces the standard `span`, which requires iOS 26 because it supports bridged `NSArray` storage.
    package var span: Span<UInt8> {
        @_lifetime(borrow self)
        borrowing get {
            // A byte array always has native storage, so the pointer is valid while the array is borrowed.
            let buffer = withUnsafeBufferPointer { $0 }
            return _overrideLifetime(Span(_unsafeElements: buffer), borrowing: self)
        }
    }
}
#endif
