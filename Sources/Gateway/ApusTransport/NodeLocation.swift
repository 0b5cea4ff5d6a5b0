/// A node's URL as a command-line argument. The scheme defaults to `http`.
package struct NodeLocation: Hashable, Sendable, CustomStringConvertible {
    package let address: NodeAddress

    package var host: String { address.host }
    package var port: Int { address.port }

    package static let localDefault = NodeLocation(host: "127.0.0.1", port: 7420)

    package init(host: String, port: Int, isSecure: Bool = false) {
        address = NodeAddress(host: host, port: port, isSecure: isSecure)
    }

    package init?(argument: String) {
        guard let address = NodeAddress(argument) ?? NodeAddress("http://" + argument) else { return nil }
        self.address = address
    }

    package var description: String { address.url }
}
