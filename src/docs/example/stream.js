// A browser opens at most six connections to one address, so all tabs share this worker and its one event stream.
const tabs = new BroadcastChannel('shop');
const view = {};
const publish = (update) => tabs.postMessage(Object.assign(view, update));
// A connection can die without an error. The server sends four events a second.
const SILENCE_MS = 5000;

function connect() {
  const events = new EventSource('/events');
  const reconnect = () => {
    clearTimeout(silence);
    events.close();
    publish({ isOffline: true });
    setTimeout(connect, 1000);
  };
  let silence = setTimeout(reconnect, SILENCE_MS);
  events.onmessage = ({ data }) => {
    clearTimeout(silence);
    silence = setTimeout(reconnect, SILENCE_MS);
    publish({ ...JSON.parse(data), isOffline: false });
  };
  // An EventSource would give up after an HTTP error, such as a proxy's 502.
  events.onerror = reconnect;
}

connect();
self.onconnect = () => publish({}); // A new tab gets the current view.
