import ApusBase
import ApusProtocol

/// Maps the new name of a renamed actor kind to the name under which its actors are stored. The gateway
/// applies the mapping right after parsing a request, so access checks and routing see only the stored name.
package struct KindAliases: Sendable {
    package var storedNames: [String: ActorKind] = [:]

    func resolve(_ route: HTTPRoute) -> HTTPRoute {
        guard !storedNames.isEmpty else { return route }
        return switch route {
        case .actor(let address, let operation, let values): .actor(resolve(address), operation, values)
        case .databaseUnlessActor(let first, let second):
            .databaseUnlessActor(resolve(first), resolve(second))
        case .events(let address, let name, let position, let other):
            .events(resolve(address), name, after: position, unlessActor: other.map(resolve))
        case .upload(let target): .upload(resolve(\.address, of: target))
        case .download(let blob): .download(resolve(\.address, of: blob))
        case .search(let search): .search(resolve(search))
        case .bulkCommand(let name, let search): .bulkCommand(name, resolve(search))
        case .webhook(let kind, let name): .webhook(kind: storedNames[kind]?.name ?? kind, name: name)
        default: route
        }
    }

    func resolve(_ frame: ClientFrame) -> ClientFrame {
        guard !storedNames.isEmpty else { return frame }
        switch frame {
        case .request(let id, var request):
            request.target = resolve(request.target)
            return .request(id: id, request)
        case .subscribe(let id, let address, let event, let position):
            return .subscribe(id: id, resolve(address), event: event, after: position)
        default: return frame
        }
    }

    private func resolve(_ address: ActorAddress) -> ActorAddress {
        ActorAddress(kind: storedNames[address.kind.name] ?? address.kind, key: address.key)
    }

    private func resolve(_ search: ActorSearch) -> ActorSearch {
        var search = search
        search.filter.kinds = Set(search.filter.kinds.map { storedNames[$0]?.name ?? $0 })
        return search
    }

    private func resolve<Value>(_ address: WritableKeyPath<Value, ActorAddress>, of value: Value) -> Value {
        var resolved = value
        resolved[keyPath: address] = resolve(value[keyPath: address])
        return resolved
    }
}
