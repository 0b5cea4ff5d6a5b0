import ApusBase
import ApusModels
import Foundation

/// An image that a model or a provider's tool has generated.
package struct GeneratedImage {
    /// The provider name of a part that contains an image generation call without its result. The next part
    /// is the image's file.
    private static let callProvider: String = "openai-image-call"

    package let bytes: [UInt8]
    package let contentType: String?

    private init?(base64: String, declaredType: String? = nil) {
        guard let data = Data(base64Encoded: base64), !data.isEmpty else { return nil }
        bytes = Array(data)
        contentType = FileContent.imageType(of: bytes) ?? declaredType
    }

    private init?(contentPart: RawJSON) {
        guard let url = contentPart["image_url"]?["url"]?.string, url.hasPrefix("data:"),
            let comma = url.firstIndex(of: ",")
        else { return nil }
        self.init(base64: String(url[comma...].dropFirst()))
    }

    /// Separates the images that a part contains from the rest of the part.
    package static func extract(from part: MessagePart) -> (rest: MessagePart?, images: [Self]) {
        guard case .opaque(let opaque) = part else { return (part, []) }
        let fields = opaque.json.fields
        if fields["type"] == "image_generation_call", let result = fields["result"]?.string {
            let type = fields["output_format"] == "svg" ? "image/svg+xml" : nil
            guard let image = Self(base64: result, declaredType: type) else { return (part, []) }
            let call: RawJSON = ["type": fields["type"], "id": fields["id"], "status": "completed"]
            return (.opaque(ProviderFields(provider: callProvider, json: call)), [image])
        }
        // Chat completions servers send an image as a content part, or in the member `images`.
        if let image = Self(contentPart: opaque.json) { return (nil, [image]) }
        let images = (fields["images"]?.elements ?? []).compactMap(Self.init(contentPart:))
        guard !images.isEmpty else { return (part, []) }
        let remaining = (opaque.json.members ?? []).filter { $0.name != "images" }
        let rest = ProviderFields(provider: opaque.provider, json: .object(remaining.map { ($0, $1) }))
        return (remaining.isEmpty ? nil : .opaque(rest), images)
    }

    /// Puts the files back into their calls for the Responses API. A call without an image is omitted,
    /// because the provider would look for it in a stored response and reject the request.
    static func restoringCalls(in parts: [MessagePart], from request: ModelRequest) -> [MessagePart] {
        var restored: [MessagePart] = []
        var rest = parts[...]
        while let part = rest.popFirst() {
            guard case .opaque(let call) = part, call.json["type"] == "image_generation_call",
                call.json["result"] == nil
            else {
                restored.append(part)
                continue
            }
            guard let file = rest.first?.blob, let bytes = request.fileContents[file.id] else { continue }
            rest.removeFirst()
            let json = call.json.merging(["result": .string(Data(bytes).base64EncodedString())])
            restored.append(.opaque(ProviderFields(provider: ResponsesRequest.provider, json: json)))
        }
        return restored
    }
}

extension ModelRequest {
    /// The request with a note instead of each file of the assistant, for the APIs that reject such files.
    var describingGeneratedFiles: ModelRequest {
        var request = self
        for (index, message) in messages.enumerated() where message.role == .assistant {
            request.messages[index].parts = message.parts.map { part in
                part.blob.map { .text("[The user received a generated file (\($0.contentType)).]") } ?? part
            }
        }
        return request
    }
}
