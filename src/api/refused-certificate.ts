/**
 * A node without access rules sets this header on a 401 response to a client without a valid certificate. The client
 * treats the response as a failed handshake, and so tries the other nodes, whose files may differ.
 */
export const REFUSED_CERTIFICATE_HEADER = 'synod-certificate-refused';
