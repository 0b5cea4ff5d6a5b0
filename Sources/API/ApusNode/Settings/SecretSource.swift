import ArgumentParser
import Foundation

/// The file or environment variable that holds a token or a key.
enum SecretSource: Sendable {
    case file(String)
    case variable(name: String, text: String)

    /// The path or the variable's name, for error messages.
    var location: String {
        switch self {
        case .file(let path): path
        case .variable(let name, _): name
        }
    }

    /// Returns the trimmed text of a file, or the exact value of a variable.
    func read(as purpose: String) throws -> String {
        switch self {
        case .variable(_, let text):
            return text
        case .file(let path):
            let bytes = FileManager.default.contents(atPath: path)
            guard let bytes, let text = String(validating: bytes, as: UTF8.self) else {
                throw ValidationError("cannot read the \(purpose) from \(path); expected a text file")
            }
            return Self.trim(text)
        }
    }

    /// Removes the white space and the byte order mark that editors add.
    static func trim(_ text: String) -> String {
        text.trimmingCharacters(in: .whitespacesAndNewlines.union(CharacterSet(charactersIn: "\u{FEFF}")))
    }
}

extension SettingFormat where Value == SecretSource {
    static var secretFile: Self {
        Self(valueName: "file") { input in
            input.origin == .secretVariable
                ? .variable(name: input.name, text: input.text) : .file(input.text)
        }
    }
}
