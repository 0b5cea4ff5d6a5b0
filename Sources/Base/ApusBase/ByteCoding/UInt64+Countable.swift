extension UInt64 {
    /// Validates a decoded counter, such as a sequence number, position or attempt.
    ///
    /// No real counter reaches 2^62, so a larger value indicates corruption. Rejecting it here prevents an
    /// overflow when the counter is incremented.
    package func validatedCounter(_ what: String) throws(WireError) -> UInt64 {
        let limit: UInt64 = 1 << 62
        guard self <= limit else { throw .tooLarge(what: what, value: self, limit: limit) }
        return self
    }
}
