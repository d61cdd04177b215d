// A browser opens at most six connections to one address, so all tabs share this worker and its one event stream.
const tabs = new BroadcastChannel('shop');
const view = {};
const publish = (update) => tabs.postMessage(Object.assign(view, update));

function connect() {
  const events = new EventSource('/events');
  events.onmessage = ({ data }) => publish({ ...JSON.parse(data), isOffline: false });
  // An EventSource would give up after an HTTP error, such as a proxy's 502.
  events.onerror = () => {
    events.close();
    publish({ isOffline: true });
    setTimeout(connect, 1000);
  };
}

connect();
self.onconnect = () => publish({}); // A new tab gets the current view.
