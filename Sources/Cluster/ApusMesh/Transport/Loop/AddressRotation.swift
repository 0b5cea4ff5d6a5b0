/// Chooses which of a host name's addresses to dial. It keeps a working address and advances after each
/// failure, so a dead address costs only one attempt.
struct AddressRotation {
    private var failureCounts: [String: Int] = [:]

    /// Returns the address to dial. Pass `addresses` in the preference order of getaddrinfo(3).
    func choose<Address>(_ addresses: [Address], of name: String) -> Address? {
        addresses.isEmpty ? nil : addresses[(failureCounts[name] ?? 0) % addresses.count]
    }

    mutating func recordFailure(_ name: String) { failureCounts[name, default: 0] &+= 1 }
}
