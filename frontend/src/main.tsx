import { render } from "preact";
import { App } from "./App";
import { connect } from "./live";

connect();
render(<App />, document.getElementById("app") as HTMLElement);
