import Apus

/// The next release of `Program`. To change a kind in a deploy, list it here with a different type.
struct ChangedProgram: Registry {
    let subject: Subject
    let ticket = Ticket()
    let till = Till()
    let books = Books()
    let parcels = ParcelDepot()
    let parcelLabel: ParcelLabel = ParcelLabel()
    let kiosk: Kiosk = Kiosk()
    let complaint: Complaint = Complaint()
    let notepad: Notepad = Notepad()
    let depot: Depot = Depot()
    let helpdesk = Helpdesk()
    let folder: ChangedDossier = ChangedDossier()
    let purse: Purse<Cents> = Purse()
    let cashbook: Cashbook<ChangedCashbookSchedules> = Cashbook()
    let courier: Courier<CourierAttributes>
    let stepMiddleware: [any StepMiddleware] = [TenantMiddleware(), Causes.Transaction()]

    init() { self.init(Program()) }
    init(_ original: Program) {
        subject = original.subject
        courier = Courier(services: subject.services)
    }
}

/// How a deploy replaces the nodes.
enum DeployStyle: Codable, CaseIterable {
    /// Restarts one node at a time, so that a cluster runs both releases for a while.
    case rolling
    /// Crashes all nodes at once, and then restarts them.
    case abrupt
}

extension Deployment {
    func program(_ client: ServiceClient, isChanged: Bool) -> any Registry {
        let original = Program(services: client, release: release, addedMigrations: addedMigrations)
        return isChanged ? ChangedProgram(original) : original
    }

    /// The program that the next `deploy` switches to, for use in deploy checks. It has its own mock
    /// services.
    var nextProgram: any Registry { program(MockServices().connect(), isChanged: !runsChangedCode) }

    /// Switches from `Program` to `ChangedProgram`, or back.
    func deploy(_ style: DeployStyle) async throws {
        try await start(nodes)
        // Advance the clock so that running steps are recorded. A node records a step attempt only after it
        // has run for 100 ms.
        try await settle()
        try await advance(by: .milliseconds(100))
        runsChangedCode.toggle()
        switch style {
        case .abrupt: try await crashAndRestart()
        case .rolling:
            for node in nodes {
                try await awaitReplicas()
                try await stop(node)
                try await start([node])
            }
        }
        try await settle()
    }
}
