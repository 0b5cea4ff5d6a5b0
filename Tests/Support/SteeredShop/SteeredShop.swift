import ApusNode

/// Serves the registry that `RELEASE` selects, for the tests of the clients and the inspector.
@main
struct SteeredShop {
    static func main() async throws {
        if release == "showroom" {
            try await ApusNode.run(Showroom())
        } else if release == "incidents" {
            try await ApusNode.run(Incidents())
        } else if release == "library" {
            try await ApusNode.run(Library())
        } else if release == "outages" {
            try await ApusNode.run(Outages())
        } else if release == "studio" {
            try await ApusNode.run(Studio())
        } else if release == "values" {
            try await ApusNode.run(ValueKinds())
        } else {
            try await ApusNode.run(Shop())
        }
    }
}
