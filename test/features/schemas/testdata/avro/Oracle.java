// Reads {"schemas": [text], "pairs": [[reader, writer]]}, where a pair has indexes of schemas. Writes
// each schema as Avro prints it or its error, and whether each pair is compatible.

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.node.ObjectNode;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

void main() throws Exception {
    ObjectMapper json = new ObjectMapper();
    JsonNode in = json.readTree(System.in);
    ObjectNode out = json.createObjectNode();
    List<Schema> schemas = new ArrayList<>();
    for (JsonNode text : in.get("schemas")) {
        ObjectNode result = out.withArray("schemas").addObject();
        Schema schema = null;
        try {
            schema = new Schema.Parser().parse(text.textValue());
            result.put("printed", schema.toString());
        } catch (RuntimeException | StackOverflowError e) {
            result.put("error", e.toString());
        }
        schemas.add(schema);
    }
    for (JsonNode pair : in.get("pairs")) {
        out.withArray("compatible").add(reads(schemas.get(pair.get(0).intValue()), schemas.get(pair.get(1).intValue())));
    }
    json.writeValue(System.out, out);
}

boolean reads(Schema reader, Schema writer) {
    try {
        return reader != null && writer != null
            && SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType()
                == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE;
    } catch (org.apache.avro.AvroRuntimeException _) { // a field matches several through its aliases
        return false;
    }
}
