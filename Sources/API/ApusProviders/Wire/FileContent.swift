import ApusBase
import ApusModels
import Foundation

/// A file's content, converted to a format that provider APIs accept.
enum FileContent {
    case image(type: String, base64: String)
    case pdf(name: String, base64: String)
    /// A text file, or a note that tells the model why it cannot see the file.
    case text(String)

    /// Classifies a file by its content, because providers reject an image whose declared type is wrong.
    init(_ blob: Blob, in request: ModelRequest) {
        let label =
            "The file \(blob.name.map { "\"\($0)\" " } ?? "")(\(blob.contentType), \(blob.size) bytes)"
        guard let bytes = request.fileContents[blob.id] else {
            self = .text("[\(label) is omitted, because it was deleted or exceeds the size limit.]")
            return
        }
        if let type = Self.imageType(of: bytes) {
            self = .image(type: type, base64: Data(bytes).base64EncodedString())
        } else if bytes.starts(with: "%PDF-".utf8) {
            self = .pdf(name: blob.name ?? "document.pdf", base64: Data(bytes).base64EncodedString())
        } else if let text = Self.text(of: blob, bytes) {
            self = .text("[\(label) contains:]\n\(text)")
        } else {
            self = .text("[\(label) has a format that you cannot read.]")
        }
    }

    fileprivate static func supports(_ blob: Blob, _ bytes: [UInt8]) -> Bool {
        imageType(of: bytes) != nil || bytes.starts(with: "%PDF-".utf8) || text(of: blob, bytes) != nil
    }

    static func imageType(of bytes: [UInt8]) -> String? {
        if bytes.starts(with: [0x89, 0x50, 0x4E, 0x47]) { return "image/png" }
        if bytes.starts(with: [0xFF, 0xD8, 0xFF]) { return "image/jpeg" }
        if bytes.starts(with: "GIF87a".utf8) || bytes.starts(with: "GIF89a".utf8) { return "image/gif" }
        return bytes.starts(with: "RIFF".utf8) && bytes.dropFirst(8).starts(with: "WEBP".utf8)
            ? "image/webp" : nil
    }

    /// Decodes UTF-8, or UTF-16 with a byte order mark. Returns `nil` for binary content. If the file is
    /// declared as text, invalid UTF-8 is replaced with U+FFFD.
    private static func text(of blob: Blob, _ bytes: [UInt8]) -> String? {
        let isText: Bool = blob.contentType.lowercased().hasPrefix("text/")
        return isText ? UserText.decodeRepairing(bytes) : UserText.decode(bytes)
    }

    var anthropicBlock: RawJSON {
        func source(_ type: String, _ data: String) -> RawJSON {
            ["type": "base64", "media_type": .string(type), "data": .string(data)]
        }
        switch self {
        case .image(let type, let data): return ["type": "image", "source": source(type, data)]
        case .pdf(let name, let data):
            return [
                "type": "document", "title": .string(String(name.prefix(200))),
                "source": source("application/pdf", data),
            ]
        case .text(let text): return ["type": "text", "text": .string(text)]
        }
    }

    var completionsPart: RawJSON {
        switch self {
        case .image(let type, let data):
            ["type": "image_url", "image_url": ["url": Self.dataURL(type, data)]]
        case .pdf(let name, let data):
            [
                "type": "file",
                "file": ["filename": .string(name), "file_data": Self.dataURL("application/pdf", data)],
            ]
        case .text(let text): ["type": "text", "text": .string(text)]
        }
    }

    var responsesPart: RawJSON {
        switch self {
        case .image(let type, let data):
            ["type": "input_image", "image_url": Self.dataURL(type, data), "detail": "auto"]
        case .pdf(let name, let data):
            [
                "type": "input_file", "filename": .string(name),
                "file_data": Self.dataURL("application/pdf", data),
            ]
        case .text(let text): ["type": "input_text", "text": .string(text)]
        }
    }

    private static func dataURL(_ type: String, _ base64: String) -> RawJSON {
        .string("data:\(type);base64,\(base64)")
    }
}

extension ModelRequest {
    /// Returns the files that `model` cannot receive: those without content and, for a built-in provider,
    /// those of an unsupported format.
    package func unreadableFiles(for model: any ChatModel) -> [Blob] {
        let isBuiltIn = model is AnthropicModel || model is OpenAIModel || model is OpenAIResponsesModel
        let omitsGenerated = isBuiltIn && !(model is OpenAIResponsesModel)
        let generated = messages.filter { $0.role == .assistant }.flatMap(\.files)
        return messages.flatMap(\.files).filter { file in
            if omitsGenerated, generated.contains(file) { return true }
            return fileContents[file.id].map { isBuiltIn && !FileContent.supports(file, $0) } ?? true
        }
    }

    /// Returns the content of a message or a tool result as a list of parts, or `nil` if it has no files.
    func content(_ text: String, files: [Blob]?, as part: (FileContent) -> RawJSON) -> RawJSON? {
        guard let files, !files.isEmpty else { return nil }
        let texts: [FileContent] = text.allSatisfy(\.isWhitespace) ? [] : [.text(text)]
        return .array((texts + files.map { FileContent($0, in: self) }).map(part))
    }
}
