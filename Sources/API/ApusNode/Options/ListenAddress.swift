import ApusClusterCore

/// The value of `--listen`.
struct PlainListener: Sendable {
    /// The plain-text address, or `nil` if the node opens no plain-text port.
    var address: ListenAddress?

    init(address: ListenAddress?) { self.address = address }

    init?(argument: String) {
        address = ListenAddress(argument: argument)
        guard address != nil || argument.lowercased() == "none" else { return nil }
    }
}

struct ListenAddress: Sendable {
    var host: String
    var port: Int

    static let standard = ListenAddress(host: "127.0.0.1", port: 7420)

    init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    init?(argument: String) {
        guard let colon = argument.lastIndex(of: ":"),
            let port = Int(argument[argument.index(after: colon)...]),
            0...65_535 ~= port, colon > argument.startIndex
        else { return nil }
        let host = argument[..<colon]
        self.host =
            host.hasPrefix("[") && host.hasSuffix("]") ? String(host.dropFirst().dropLast()) : String(host)
        self.port = port
    }

    var meshAddress: MeshAddress { MeshAddress(host: host, port: UInt16(port)) }
}

extension SettingFormat where Value == ListenAddress {
    static var address: Self { parsed("host:port", expected: "HOST:PORT") { ListenAddress(argument: $0) } }
}

extension SettingFormat where Value == PlainListener {
    static var plainListener: Self {
        parsed("host:port", expected: "HOST:PORT or none") { PlainListener(argument: $0) }
    }
}
