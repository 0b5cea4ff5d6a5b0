import ApusBase

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Generates an OpenAPI 3.1 document for a program's actor kinds.
package enum OpenAPIText {
    package static func write(_ kinds: [DeclaredKind]) -> [UInt8] {
        var paths: [String: JSONValue] = [:]
        for kind in kinds {
            let actor = "/actors/\(kind.name)/{key}"
            paths[actor] = actorPathItem(kind)
            for action in kind.actions {
                paths["\(actor)/actions/\(ActorKey.percentEncoded(action.name))"] = actionPathItem(
                    action, of: kind)
            }
            for queue in kind.queues {
                paths["\(actor)/queues/\(ActorKey.percentEncoded(queue.name))"] = queuePathItem(
                    queue, of: kind)
            }
            for event in kind.events {
                paths["\(actor)/events/\(ActorKey.percentEncoded(event.name))"] = eventPathItem(
                    event, of: kind)
            }
        }
        let document: JSONValue = [
            "openapi": "3.1.0", "info": ["title": "Actors", "version": "1"], "paths": .object(paths),
            "components": ["schemas": ["Error": errorSchema]],
        ]
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .prettyPrinted, .withoutEscapingSlashes]
        // Encoding cannot fail, because every number in the document is finite.
        return (try? encoder.encode(document)).map(Array.init) ?? []
    }

    /// The JSON Schema of one type.
    package static func write(schemaOf shape: TypeShape) -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return (try? encoder.encode(schema(shape))).map(Array.init) ?? Array("{}".utf8)
    }

    // MARK: Requests

    private static let keyParameter: JSONValue = [
        [
            "name": "key", "in": "path", "required": true, "schema": ["type": "string"],
            "description": "The parts of the actor's key, percent-encoded and separated by /",
        ]
    ]

    private static func actorPathItem(_ kind: DeclaredKind) -> JSONValue {
        let actor: JSONValue = object([
            ("kind", ["const": .string(kind.name)]), ("key", ["type": "array", "items": ["type": "string"]]),
            ("state", schema(kind.state)),
        ])
        var make = operation("Create the actor if it does not exist", of: kind, response: actor)
        make["responses", "201"] = response("The actor was created", actor)
        if let input = kind.input { make["requestBody"] = requestBody(schema(input)) }
        return [
            "parameters": keyParameter, "get": operation("Describe the actor", of: kind, response: actor),
            "put": make,
            "delete": operation(
                "Destroy the actor and delete its data", of: kind, response: ["type": "object"]),
        ]
    }

    private static func actionPathItem(_ action: DeclaredKind.Member, of kind: DeclaredKind) -> JSONValue {
        let output = object([("output", action.output.map(schema) ?? ["type": "null"])])
        var call = operation("Call \(action.name)", of: kind, response: output)
        if action.isStream { call["responses", "200"] = eventStream(action.output.map(schema) ?? [:]) }
        if let input = action.input { call["requestBody"] = requestBody(schema(input), isRequired: true) }
        return ["parameters": keyParameter, "post": call]
    }

    private static func queuePathItem(_ queue: DeclaredKind.Member, of kind: DeclaredKind) -> JSONValue {
        let body = object(
            [
                ("body", queue.input.map(schema) ?? [:]), ("wait", ["type": "boolean"]),
                ("timeoutMs", ["type": "integer"]), ("delayMs", ["type": "integer"]),
                ("priority", ["type": "integer"]), ("dedupKey", ["type": "string"]),
            ], required: ["body"])
        let response = object(
            [
                ("id", ["type": "integer"]), ("status", ["type": "string"]),
                ("response", queue.output.map(schema) ?? [:]),
            ], required: [])
        var send = operation("Send a message to \(queue.name)", of: kind, response: response)
        send["requestBody"] = requestBody(body, isRequired: true)
        return ["parameters": keyParameter, "post": send]
    }

    private static func eventPathItem(_ event: DeclaredKind.Event, of kind: DeclaredKind) -> JSONValue {
        var follow = operation("Subscribe to \(event.name)", of: kind, response: [:])
        follow["responses", "200"] = eventStream(schema(event.payload))
        return ["parameters": keyParameter, "get": follow]
    }

    private static func eventStream(_ schema: JSONValue) -> JSONValue {
        [
            "description": "A stream of server-sent events",
            "content": ["text/event-stream": ["schema": schema]],
        ]
    }

    private static func operation(_ summary: String, of kind: DeclaredKind, response: JSONValue) -> JSONValue
    {
        [
            "summary": .string(summary), "tags": [.string(kind.name)],
            "responses": [
                "200": Self.response("done", response),
                "default": Self.response(
                    "The request was rejected or failed", ["$ref": "#/components/schemas/Error"]),
            ],
        ]
    }

    private static func response(_ description: String, _ schema: JSONValue) -> JSONValue {
        ["description": .string(description), "content": ["application/json": ["schema": schema]]]
    }

    private static func requestBody(_ schema: JSONValue, isRequired: Bool = false) -> JSONValue {
        ["required": .boolean(isRequired), "content": ["application/json": ["schema": schema]]]
    }

    // MARK: Schemas

    private static let errorSchema = object([
        (
            "error",
            object([
                ("group", ["type": "string"]), ("code", ["type": "string"]), ("message", ["type": "string"]),
                ("metadata", ["type": "object"]),
            ])
        )
    ])

    /// Returns an object schema. If `required` is nil, all members are required.
    private static func object(_ members: [(String, JSONValue)], required: [String]? = nil) -> JSONValue {
        [
            "type": "object", "properties": .object(Dictionary(members, uniquingKeysWith: { $1 })),
            "required": .array((required ?? members.map(\.0)).map { .string($0) }),
        ]
    }

    private static func object(_ fields: [TypeShape.Field], isWhole: Bool) -> JSONValue {
        var found = object(
            fields.map { ($0.name, schema($0.isOptional ? .optional($0.shape) : $0.shape)) },
            required: fields.filter { !$0.isOptional }.map(\.name))
        // JSON Schema allows additional properties by default, but an explicit value helps form generators.
        if !isWhole { found["additionalProperties"] = true }
        return found
    }

    private static func schema(_ shape: TypeShape) -> JSONValue {
        switch shape {
        case .unknown, .reference, .custom: [:]
        case .described(let shape, _): schema(shape)
        case .boolean: ["type": "boolean"]
        case .integer: ["type": "integer"]
        case .number: ["type": "number"]
        case .string: ["type": "string"]
        case .formatted(let format): ["type": "string", "format": .string(format)]
        case .literals(let texts): ["enum": .array(texts.map { .string($0) })]
        case .array(let element): ["type": "array", "items": schema(element)]
        case .numbers(let constants): ["type": "number", "enum": .array(constants.map(\.value))]
        case .cases(let cases): ["anyOf": .array(cases.map { object([$0], isWhole: true) })]
        case .pairs(let key, let value): ["type": "array", "items": ["anyOf": [schema(key), schema(value)]]]
        case .map(let value): ["type": "object", "additionalProperties": schema(value)]
        case .optional(let wrapped): ["anyOf": [schema(wrapped), ["type": "null"]]]
        case .object(let fields, let isWhole):
            object(fields, isWhole: isWhole)
        }
    }
}

extension JSONValue {
    fileprivate subscript(outer: String, inner: String) -> JSONValue? {
        get { self[outer]?[inner] }
        set { self[outer]?[inner] = newValue }
    }
}
