import ApusGateway
import ArgumentParser

/// The settings for the client TLS port.
struct TLSOptions: SettingGroup {
    static let settings: [Setting] = [
        Setting(
            "--listen-tls", .address, variables: [.value("APUS_LISTEN_TLS")],
            rules: [.requires(["--tls-certificate"]), .requires(["--tls-key"])],
            help: """
                The HOST:PORT to listen on for TLS clients. Pass `--listen none` to disable the plain-text \
                port.
                """
        ) { $0.tls.address = $1 },
        Setting(
            "--tls-certificate", .text("file"), variables: [.value("APUS_TLS_CERTIFICATE")],
            rules: [.requires(["--listen-tls"])],
            help: "A PEM file with the node's certificate chain. It is reloaded when it changes."
        ) { $0.tls.certificatePath = $1 },
        Setting(
            "--tls-key", .text("file"), variables: [.value("APUS_TLS_KEY")],
            rules: [.requires(["--listen-tls"])],
            help: "A PEM file with the certificate's private key."
        ) { $0.tls.keyPath = $1 },
    ]

    private(set) var address: ListenAddress?
    private var certificatePath: String?
    private var keyPath: String?

    func listener(isOnlyPort: Bool) throws -> GatewayConfiguration.SecureListener? {
        guard let address, let certificatePath, let keyPath else { return nil }
        return try .init(address, certificate: certificatePath, key: keyPath, isOnlyPort: isOnlyPort)
    }
}

extension GatewayConfiguration.SecureListener {
    init(_ address: ListenAddress, certificate: String, key: String, isOnlyPort: Bool) throws {
        #if TLS
        self.init(
            host: address.host, port: address.port,
            certificate: try ServerCertificate(chain: certificate, key: key), isOnlyPort: isOnlyPort)
        #else
        throw ValidationError("this program was built without TLS; enable the TLS trait of the apus package")
        #endif
    }
}
