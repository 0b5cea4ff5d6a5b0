import ApusBase
import ApusProtocol
import Foundation

/// The join token commands, and JSON helpers.
extension ClusterAdministrator {
    static let defaultTokenSeconds = 24 * 3600
    static let tokenSecondsMax = 30 * 24 * 3600
    static let defaultTokenUses = 1

    func createToken(
        _ request: ClusterRequest.CreateToken, _ admission: Admission
    ) async throws(ActorError) -> TokensDocument.Token {
        let seconds = request.validSeconds ?? Self.defaultTokenSeconds
        let uses = request.uses ?? Self.defaultTokenUses
        guard 1...Self.tokenSecondsMax ~= seconds, 1...JoinTokenTable.usesMax ~= uses else {
            throw .invalidCommand(
                """
                a join token must be valid for 1 to \(Self.tokenSecondsMax) seconds and for 1 to \
                \(JoinTokenTable.usesMax) nodes
                """)
        }
        let (token, entry) = try await admission.createToken(
            validFor: .seconds(seconds), uses: uses, at: now)
        var document = Self.document(entry)
        document.token = token.text
        return document
    }

    func tokens(_ admission: Admission) async throws(ActorError) -> TokensDocument {
        guard directory.canAdmitNodes else { throw await admission.noAuthorityError }
        return TokensDocument(tokens: directory.tokens.entries.map(Self.document))
    }

    func revoke(
        _ id: String, _ admission: Admission
    ) async throws(ActorError) -> DoneDocument {
        guard let bytes = Self.bytes(hex: id), try await admission.revoke(bytes) else {
            throw ActorError(
                .unknownJoinToken, "unknown join token; see `apus cluster token list`")
        }
        return DoneDocument(message: "join token revoked")
    }

    private static func document(_ entry: JoinTokenTable.Entry) -> TokensDocument.Token {
        TokensDocument.Token(
            id: entry.id.hex, token: nil,
            expiresAt: iso8601(entry.expiresAt), uses: entry.usesMax, used: entry.stores.count)
    }

    private static func bytes(hex: String) -> [UInt8]? {
        let digits = hex.utf8.map { Character(UnicodeScalar($0)).hexDigitValue.map { UInt8($0) } }
        guard digits.count == 64, !digits.contains(nil) else { return nil }
        return stride(from: 0, to: 64, by: 2).map { (digits[$0] ?? 0) << 4 | (digits[$0 + 1] ?? 0) }
    }

    /// Formats a time as ISO 8601 in UTC, with milliseconds.
    static func iso8601(_ time: Timestamp) -> String {
        Date(timeIntervalSince1970: Double(time.rawValue) / 1e6)
            .formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: true))
    }

    // MARK: JSON

    static func json(_ document: some Encodable) throws(ActorError) -> Payload {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do { return Payload(Array(try encoder.encode(document))) } catch { throw .internalError }
    }

    /// Decodes a command's body. An empty body is treated as `{}`.
    static func decode<Document: Decodable>(_ body: Payload) throws(ActorError) -> Document {
        let bytes = body == .null ? Array("{}".utf8) : body.bytes
        do { return try JSONDecoder().decode(Document.self, from: Data(bytes)) } catch {
            let field: String? =
                switch error as? DecodingError {
                case .keyNotFound(let key, _): key.stringValue
                case .typeMismatch(_, let context), .valueNotFound(_, let context):
                    context.codingPath.first?.stringValue
                default: nil
                }
            throw .invalidCommand(
                field.map { "member \"\($0)\" of the request is missing or malformed" }
                    ?? "the request body is not valid JSON for this command")
        }
    }
}
