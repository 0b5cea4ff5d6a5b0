import ApusBase
import ApusProtocol
import Foundation

/// Generates an OpenAPI 3.1 document for the `/v2` routes of a program's actor kinds, and for its tasks.
package struct OpenAPIText {
    private var paths: [String: [String: JSONValue]] = [:]
    private var schemas: IdentifierTable<JSONValue> = IdentifierTable()
    private var operationIDs: IdentifierTable<String> = IdentifierTable()

    package static func write(_ kinds: [DeclaredKind]) -> [UInt8] {
        var text: OpenAPIText = OpenAPIText()
        let error: JSONValue = text.content(
            .json(.members(["error": .document(ActorError.self)])), "error response")
        for endpoint in APIEndpoint.builtIn.filter({ !$0.isListedForEachKind }) + APIEndpoint.tasks {
            text.add(endpoint, of: nil)
        }
        for kind in kinds { for endpoint in APIEndpoint.all(of: kind) { text.add(endpoint, of: kind.name) } }
        var tasks: JSONValue = [:]
        for task in kinds.flatMap(\.tasks) {
            tasks[task.name] = [
                "input": text.schema(task.input ?? .unknown, task.name + " input"),
                "output": text.schema(task.output ?? .unknown, task.name + " output"),
            ]
        }
        var streams: JSONValue = [:]
        for kind in kinds {
            for stream in kind.streams {
                let name: String = "\(kind.name)/\(stream.name)"
                streams[name] = text.schema(stream.output ?? .unknown, "\(kind.name) \(stream.name) value")
            }
        }
        let document: JSONValue = [
            "openapi": "3.1.0", "info": ["title": "Actors", "version": "2"], "x-tasks": tasks,
            "x-streams": streams,
            // The empty alternative is for nodes without authentication.
            "security": [["token": []], [:]], "paths": .object(text.paths.mapValues(JSONValue.object)),
            "components": [
                "schemas": .object(Dictionary(text.schemas.entries.map { ($0, $1) }) { $1 }),
                "responses": ["Error": ["description": "The request failed", "content": error]],
                "securitySchemes": ["token": ["type": "http", "scheme": "bearer"]],
            ],
        ]
        return encode(document, .prettyPrinted)
    }

    /// The JSON Schema of one type, without references and without the formats that only OpenAPI defines.
    package static func write(schemaOf shape: TypeShape) -> [UInt8] {
        encode(shape.render(named: "") { node, _ in schema(node) }, [])
    }

    private static func encode(_ json: JSONValue, _ formatting: JSONEncoder.OutputFormatting) -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = formatting.union([.sortedKeys, .withoutEscapingSlashes])
        // Encoding cannot fail, because every number in the document is finite.
        return (try? encoder.encode(json)).map(Array.init) ?? []
    }

    private mutating func parameter(_ name: String, in place: String, _ type: TypeShape) -> JSONValue {
        var result: JSONValue = ["name": .string(name), "in": .string(place), "schema": schema(type, name)]
        result["required"] = .boolean(place == "path")
        // A key is not an array, because many generators silently serialize an array in a path incorrectly.
        if name == "key" { result["description"] = "Comma-separated parts. Write % as %25 and , as %2C." }
        return result
    }

    /// Adds the endpoint for one kind, or with the kind as a parameter if `kind` is nil.
    private mutating func add(_ endpoint: APIEndpoint, of kind: String?) {
        let path: String = (endpoint.taskRoot ?? "/v2/kinds/\(kind ?? "{kind}")/{key}") + endpoint.path
        let subject: String = endpoint.taskRoot == nil ? "actor" : "task"
        let method = endpoint.method.lowercased()
        let name = "\(kind ?? subject) \(endpoint.name)"
        // Reading and writing SQL are two operations with one route.
        guard paths[path]?[method] == nil else { return }
        let id: String = operationIDs.identifier(name, for: method + path, isType: false)
        var parameters: [JSONValue] = path.split(separator: "{").dropFirst().map {
            parameter(String($0.prefix { $0 != "}" }), in: "path", .string)
        }
        parameters += endpoint.query.sorted { $0.key < $1.key }.map { parameter($0, in: "query", $1) }
        if method != "get" { parameters.append(parameter("Idempotency-Key", in: "header", .string)) }
        var responses: JSONValue = ["default": ["$ref": "#/components/responses/Error"]]
        responses["200"] = [
            "description": "Success", "content": content(endpoint.response, id + " response"),
        ]
        if method == "put" || endpoint.name == "upload" { responses["201"] = responses["200"] }
        if case .events = endpoint.response {
            parameters.append(parameter("Last-Event-ID", in: "header", .string))
            responses["204"] = ["description": "The stream has no further events"]
        }
        let access: String = "A token needs the scope `\(endpoint.scope.names.joined())`."
        var operation: JSONValue = [
            "operationId": .string(id), "tags": [.string(kind ?? subject + "s")],
            "parameters": .array(parameters),
            "summary": .string(endpoint.summary ?? endpoint.name), "responses": responses,
            "description": .string([access, endpoint.warning].compactMap { $0 }.joined(separator: " ")),
        ]
        operation["requestBody"] = endpoint.request.map {
            ["required": .boolean(endpoint.isRequestRequired), "content": content($0, id + " request")]
        }
        paths[path, default: [:]][method] = operation
    }

    private mutating func content(_ content: APIEndpoint.Content, _ name: String) -> JSONValue {
        switch content {
        case .json(let shape): ["application/json": ["schema": schema(shape, name)]]
        case .bytes: ["application/octet-stream": ["schema": ["type": "string", "format": "binary"]]]
        // Some tools apply `schema` to the whole stream and others to each event, so it allows any value.
        case .events(let shape): ["text/event-stream": ["schema": [:], "x-event-data": schema(shape, name)]]
        }
    }

    /// Returns the schema, in which each named type is a reference to a component.
    private mutating func schema(_ shape: TypeShape, _ name: String) -> JSONValue {
        shape.render(named: name) { node, name in
            let schema: JSONValue = Self.schemaWithFormats(node)
            let component: String? = name.map { schemas.identifier($0, for: schema, isType: true) }
            return component.map { ["$ref": .string("#/components/schemas/" + $0)] } ?? schema
        }
    }

    /// Adds OpenAPI's formats, without which many generators choose 32-bit numbers and treat bytes as text.
    private static func schemaWithFormats(_ node: TypeNode<JSONValue>) -> JSONValue {
        switch node {
        case .scalar("integer", let format): ["type": "integer", "format": .string(format ?? "int64")]
        case .scalar("number", let format): ["type": "number", "format": .string(format ?? "double")]
        case .scalar(_, "base64"): ["type": "string", "format": "byte", "contentEncoding": "base64"]
        default: schema(node)
        }
    }

    private static func schema(_ node: TypeNode<JSONValue>) -> JSONValue {
        switch node {
        case .unknown: return [:]
        case .schema(let schema): return .encoded(schema)
        case .scalar(_, "base64"): return ["type": "string", "description": "Base64"]
        case .scalar("string", let format?): return ["type": "string", "format": .string(format)]
        case .scalar(let type, _): return ["type": .string(type)]
        case .strings(let texts, _): return ["enum": .array(texts.map(JSONValue.string))]
        case .numbers(let constants): return ["type": "number", "enum": .array(constants.map(\.value))]
        case .union(let schemas): return ["anyOf": .array(schemas)]
        case .array(let element, _): return ["type": "array", "items": element]
        case .pairs(let key, let value):
            return [
                "type": "array", "items": ["anyOf": [key, value]],
                "description": "Alternating keys and values",
            ]
        case .map(let value): return ["type": "object", "additionalProperties": value]
        case .object(let fields, let isWhole):
            // Additional properties are allowed by default, but an explicit value helps form generators.
            var object: JSONValue = isWhole ? [:] : ["additionalProperties": true]
            object["type"] = "object"
            object["properties"] = .object(Dictionary(fields.map { ($0.name, $0.type) }) { $1 })
            object["required"] = .array(fields.filter { !$0.isOptional }.map { .string($0.name) })
            return object
        }
    }
}
