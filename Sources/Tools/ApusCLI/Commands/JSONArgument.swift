import ApusBase
import ApusProtocol
import ArgumentParser
import Foundation

/// Reads the JSON value of an option: the text itself, `@FILE`, or `-` or `@-` for standard input.
package enum JSONArgument {
    private static let fileBytesMax: Int = 16 << 20

    package static func parse(_ argument: String) throws -> Payload {
        let path = String(argument.unicodeScalars.dropFirst())
        let isPipe: Bool = argument == "@-" && !FileManager.default.fileExists(atPath: path)
        if argument == "-" || isPipe { return try read(.standardInput, named: "standard input") }
        guard argument.unicodeScalars.first == "@" else { return try parse(literal: argument) }
        var isDirectory: ObjCBool = false
        guard FileManager.default.fileExists(atPath: path, isDirectory: &isDirectory) else {
            throw ValidationError("cannot open the file \"\(path)\": it does not exist")
        }
        guard !isDirectory.boolValue else { throw ValidationError("\"\(path)\" is a directory, not a file") }
        guard let file = FileHandle(forReadingAtPath: path) else {
            throw ValidationError("cannot open the file \"\(path)\"; check its permissions")
        }
        return try read(file, named: "the file \"\(path)\"")
    }

    private static func parse(literal text: String) throws -> Payload {
        try parse(Array(text.utf8), named: "the value") {
            if FileManager.default.fileExists(atPath: text) { return "; to read that file, write @\(text)" }
            let isContainer: Bool = text.drop(while: \.isWhitespace).prefix(1).contains(where: "{[".contains)
            return isContainer ? "" : "; write a string as '\"text\"', or a file as @FILE"
        }
    }

    private static func read(_ file: FileHandle, named name: String) throws -> Payload {
        var bytes: [UInt8] = []
        while bytes.count <= fileBytesMax {
            let chunk: Data?
            do {
                chunk = try file.read(upToCount: 1 << 16)
            } catch {
                throw ValidationError("cannot read \(name)")
            }
            guard let chunk, !chunk.isEmpty else {
                // `parse` reports content that is not text.
                let text: [UInt8]? = UserText.decode(bytes).map { Array($0.utf8) }
                return try parse(text ?? bytes, named: name)
            }
            bytes += chunk
        }
        throw ValidationError("the value exceeds \(fileBytesMax) bytes; upload it as a blob")
    }

    private static func parse(
        _ bytes: [UInt8], named name: String, advice: () -> String = { "" }
    ) throws -> Payload {
        guard !bytes.isEmpty else { throw ValidationError("\(name) is empty; expected JSON") }
        do throws(JSONError) {
            return try JSONSlice.payload(checking: bytes.span)
        } catch {
            let lines = bytes.prefix(error.offset).split(
                separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
            let column: Int = String(decoding: lines.last ?? [], as: UTF8.self).count + 1
            let cause: String = Phrases.oneLine(UserJSON.explain(error, in: bytes))
            throw ValidationError("\(name) is \(cause) (line \(lines.count), column \(column))\(advice())")
        }
    }
}
