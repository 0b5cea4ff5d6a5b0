import ApusGateway
import ArgumentParser

/// The flags for the client TLS port.
struct TLSOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            """
            The HOST:PORT to listen on for TLS clients. Pass `--listen none` to disable the plain-text \
            port. Environment: APUS_LISTEN_TLS.
            """,
            valueName: "host:port"))
    var listenTls: ListenAddress?

    @Option(
        help: ArgumentHelp(
            """
            A PEM file with the node's certificate chain. It is reloaded when it changes. Environment: \
            APUS_TLS_CERTIFICATE.
            """, valueName: "file"))
    var tlsCertificate: String?

    @Option(
        help: ArgumentHelp(
            "A PEM file with the certificate's private key. Environment: APUS_TLS_KEY.", valueName: "file"))
    var tlsKey: String?

    var address: ListenAddress? {
        get throws {
            try listenTls
                ?? ServeCommand.value("APUS_LISTEN_TLS", as: ListenAddress.self, expected: "HOST:PORT")
        }
    }
    private var certificatePath: String? {
        tlsCertificate ?? ServeCommand.environment("APUS_TLS_CERTIFICATE")
    }
    private var keyPath: String? { tlsKey ?? ServeCommand.environment("APUS_TLS_KEY") }

    func validate() throws {
        let isWanted = try address != nil
        guard isWanted == (certificatePath != nil), isWanted == (keyPath != nil) else {
            throw ValidationError("--listen-tls, --tls-certificate and --tls-key must be used together")
        }
    }

    func listener(isOnlyPort: Bool) throws -> GatewayConfiguration.SecureListener? {
        guard let address = try address, let certificatePath, let keyPath else { return nil }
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
