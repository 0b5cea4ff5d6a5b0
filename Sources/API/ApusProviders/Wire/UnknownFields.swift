import ApusModels

/// Collects the members of streamed objects that a decoder does not interpret, to send them back unchanged.
struct UnknownFields: Sendable {
    private var names: [String] = []
    /// The latest value of each member. For an array, all fragments that have been streamed so far.
    private var values: [String: [RawJSON]] = [:]

    /// Adds the members of an object. A later array extends an earlier one; any other value replaces it.
    mutating func merge(_ object: RawJSON, except known: Set<String>) {
        for (name, value) in object.members ?? [] where !known.contains(name) && !value.isNull {
            if values[name] == nil { names.append(name) }
            if Self.isArray(value), values[name]?.first.map(Self.isArray) == true {
                values[name, default: []].append(value)
            } else if values[name] == nil || value != "" {
                values[name] = [value]
            }
        }
    }

    var members: [(name: String, value: RawJSON?)] {
        names.map { name in
            let pieces = values[name] ?? []
            if name == "reasoning_details" {
                return (name, .array(Self.joined(pieces.flatMap { $0.elements ?? [] })))
            }
            return (name, pieces.count == 1 ? pieces[0] : .array(pieces.flatMap { $0.elements ?? [] }))
        }
    }

    /// Joins the streamed fragments of each reasoning block. The provider's signature is valid only for the
    /// block's complete text.
    private static func joined(_ fragments: [RawJSON]) -> [RawJSON] {
        var blocks: [(json: RawJSON, textName: String?, text: StreamedText)] = []
        for fragment in fragments {
            let fields = fragment.fields
            let name = ["reasoning.text": "text", "reasoning.summary": "summary"][
                fields["type"]?.string ?? ""]
            // A signature ends a block, unless the fragment is empty or repeats that signature.
            func continues(_ block: RawJSON, textName: String) -> Bool {
                func isBlank(_ value: RawJSON?) -> Bool { value == nil || value == "" }
                let isEmpty = isBlank(fields[textName]) && isBlank(fields["signature"])
                return isBlank(block["signature"]) || isEmpty || block["signature"] == fields["signature"]
            }
            if let name, let last = blocks.last, last.textName == name, last.json["index"] == fields["index"],
                continues(last.json, textName: name)
            {
                let known = (fragment.members ?? []).filter { !$0.value.isNull && $0.value != "" }
                blocks[blocks.count - 1].json = last.json.merging(.object(known.map { ($0, $1) }))
            } else {
                blocks.append((fragment, name, StreamedText()))
            }
            if let name { _ = blocks[blocks.count - 1].text.append(fields[name]) }
        }
        return blocks.map { block in
            block.textName.map { block.json.merging(.object([($0, .string(block.text.text))])) } ?? block.json
        }
    }

    func providerFields(_ provider: String) -> ProviderFields? {
        names.isEmpty ? nil : ProviderFields(provider: provider, json: .object(members))
    }

    private static func isArray(_ value: RawJSON) -> Bool { value.bytes.first == UInt8(ascii: "[") }
}

extension ProviderFields? {
    /// Returns the stored fields if they came from `provider`, and otherwise an empty object.
    func json(for provider: String) -> RawJSON {
        guard let self, self.provider == provider else { return [:] }
        return self.json
    }
}
