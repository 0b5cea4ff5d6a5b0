import { StrictMode } from "react"
import { createRoot } from "react-dom/client"
import { Room } from "./Room.tsx"

const query = new URLSearchParams(location.search)
const name = query.get("name")?.trim()

const join = (
  <form>
    <input name="name" aria-label="Your name" placeholder="Your name" required autoFocus />
    <button className="primary">Join</button>
  </form>
)

createRoot(document.querySelector("main")!).render(
  <StrictMode>{name ? <Room room="lobby" name={name} /> : join}</StrictMode>)
