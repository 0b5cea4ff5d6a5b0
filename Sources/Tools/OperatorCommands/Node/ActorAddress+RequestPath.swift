import ApusIdentifiers

extension ActorAddress {
    /// The actor's path in an HTTP request.
    ///
    /// Nodes match the words of a route, such as `history` or `actions`, literally and from the end of the
    /// path. Every later key part that is a lowercase word therefore has its first letter percent-encoded,
    /// which also covers routes that future releases add.
    package var requestPath: String {
        let parts = key.parts.enumerated().map { index, part in
            guard index > 0, let first = part.utf8.first, part.utf8.allSatisfy({ 0x61...0x7A ~= $0 }) else {
                return ActorKey.percentEncoded(part)
            }
            return "%" + String(first, radix: 16, uppercase: true) + part.dropFirst()
        }
        return "/actors/\(kind)/" + parts.joined(separator: "/")
    }
}
