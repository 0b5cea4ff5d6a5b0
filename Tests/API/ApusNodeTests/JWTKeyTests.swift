#if SYSTEM_TIER
import Foundation
import TestSupport
import TestTiers
import Testing

@testable import ApusServer

@Suite("JWT algorithms and key forms", .systemTier, .timeLimit(.minutes(10)))
struct JWTKeyTests {
    /// An element of the output of `jwt_keys.py`.
    private struct Case: Decodable {
        struct Key: Decodable { var name, form, text: String }

        var algorithm: String
        var usable, unusable: [Key]
        var valid, invalid: [String]

        func load(_ key: Key) -> SigningKey? {
            switch key.form {
            case "secret": SigningKey(.secret(key.text), algorithm: algorithm)
            case "pem": SigningKey(.pem(key.text), algorithm: algorithm)
            default: SigningKey.keys(inSet: Array(key.text.utf8), algorithms: [algorithm])?.first
            }
        }
    }

    private static let cases = Task {
        try JSONDecoder().decode(
            [Case].self, from: Data(try await PythonProgram("jwt_keys.py").finish().utf8))
    }

    @Test("Every algorithm and key form accepts only valid signatures")
    func everyAlgorithmAndKeyFormAcceptsOnlyValidSignatures() async throws {
        let cases = try await Self.cases.value
        #expect(cases.map(\.algorithm) == SigningKey.secretAlgorithms + SigningKey.publicAlgorithms)
        for entry in cases {
            let tokens = try (entry.valid + entry.invalid).map { (text: $0, parsed: try SignedToken($0)) }
            for source in entry.usable {
                let key = try #require(entry.load(source), "\(entry.algorithm), \(source.name)")
                let accepted = tokens.filter { key.hasSigned($0.parsed) }.map(\.text)
                #expect(accepted == entry.valid, "\(entry.algorithm), \(source.name)")
            }
        }
    }

    @Test("Weak, malformed and mismatched keys are rejected")
    func weakMalformedAndMismatchedKeysAreRejected() async throws {
        for entry in try await Self.cases.value {
            let loaded = entry.unusable.filter { entry.load($0) != nil }.map(\.name)
            #expect(loaded == [], "\(entry.algorithm)")
        }
    }
}
#endif
